//! The constants of declared groups, as every language prints them.

/// The groups of one queue.
#[derive(Debug)]
pub struct GroupConstants {
    /// The queue's name.
    pub queue: String,
    /// The queue's identifier in generated code.
    pub identifier: String,
    /// The constants, sorted by group name.
    pub constants: Vec<GroupConstant>,
}

/// One group.
#[derive(Debug)]
pub struct GroupConstant {
    /// The group's name.
    pub group: String,
    /// The group's identifier in generated code.
    pub identifier: String,
}
