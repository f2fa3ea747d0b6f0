//! Decides whether the result of a filter can depend on a secret.
//!
//! It follows each message value through the compiled expression. Selecting a field of it is judged
//! by that field. Any other use, such as a comparison, reads all of its fields.

use super::{Masks, PlaceId};
use crate::Filter;
use crate::cel::program::{Loop, LoopKind, Node};
use crate::cel::signatures::Function;
use crate::registry::Side;
use crate::validator::tables::Tables;

/// What a subexpression can evaluate to.
#[derive(Clone, Copy)]
enum Holds {
    /// No secret, and no message of the payload.
    Nothing,
    Message(PlaceId),
    List(PlaceId),
    /// A map whose values are messages.
    Map(PlaceId),
}

/// The name of the field through which an expression reads a secret.
type Secret = String;

struct Trace<'a> {
    masks: &'a mut Masks,
    /// The tables that the filter was compiled for.
    tables: &'a Tables,
    /// The variables of the enclosing loops.
    locals: Vec<Holds>,
    /// The last field that was selected.
    last_field: &'a str,
}

impl Masks {
    /// Returns the name of a field through which a filter reads a masked value, if there is one.
    /// The filter must belong to the version that these masks were created for.
    pub fn secret_read_by(&mut self, filter: &Filter) -> Option<String> {
        let (tables, program) = filter.parts();
        let mut trace = Trace { masks: self, tables, locals: Vec::new(), last_field: "" };
        trace.read(&program.root).err()
    }
}

impl Trace<'_> {
    /// Follows a subexpression whose whole value is used.
    fn read(&mut self, node: &Node) -> Result<(), Secret> {
        let holds = self.follow(node)?;
        self.check_whole(holds)
    }

    fn check_whole(&self, holds: Holds) -> Result<(), Secret> {
        match holds {
            Holds::Message(place) | Holds::List(place) | Holds::Map(place)
                if self.masks.places[place].has_secrets =>
            {
                Err(self.last_field.to_owned())
            }
            _ => Ok(()),
        }
    }

    fn read_all<'n>(&mut self, nodes: impl IntoIterator<Item = &'n Node>) -> Result<Holds, Secret> {
        for node in nodes {
            self.read(node)?;
        }
        Ok(Holds::Nothing)
    }

    // No `_` arm: a new kind of node must be judged.
    fn follow(&mut self, node: &Node) -> Result<Holds, Secret> {
        match node {
            Node::Constant(_) | Node::Now => Ok(Holds::Nothing),
            Node::This => Ok(Holds::Message(self.masks.root(Side::Message))),
            Node::Local(index) => Ok(self.locals[*index]),
            Node::Memoized { node, .. } => self.follow(node),
            Node::Field(target, field) => self.select(target, *field),
            Node::HasField(target, field) => self.select(target, *field).map(|_| Holds::Nothing),
            Node::Member(target, key) | Node::Index(target, key) => self.look_up(target, key),
            Node::HasMember(target, key) => self.look_up(target, key).map(|_| Holds::Nothing),
            Node::Call(Function::Size, operands) => {
                for operand in operands {
                    self.follow(operand)?;
                }
                Ok(Holds::Nothing)
            }
            Node::Loop(each) => self.iterate(each),
            Node::In(element, collection) => {
                self.read(element)?;
                match self.follow(collection)? {
                    Holds::Map(_) => Ok(Holds::Nothing),
                    other => self.check_whole(other).map(|()| Holds::Nothing),
                }
            }
            Node::List(nodes)
            | Node::Map(nodes)
            | Node::Call(_, nodes)
            | Node::Logic { operands: nodes, .. } => self.read_all(nodes),
            Node::Conditional(nodes) => self.read_all(nodes.iter()),
            Node::Not(operand) | Node::Negate(operand) | Node::Matches(operand, _) => {
                self.read_all([&**operand])
            }
            Node::Compare(_, left, right) | Node::Arithmetic(_, left, right) => {
                self.read_all([&**left, &**right])
            }
        }
    }

    fn select(&mut self, target: &Node, field: u32) -> Result<Holds, Secret> {
        let place = match self.follow(target)? {
            Holds::Message(place) => place,
            other => return self.check_whole(other).map(|()| Holds::Nothing),
        };
        let field = self.tables.field(field);
        let is_any_value = self.masks.places[place].is_any && field.number != 1;
        if is_any_value {
            return Err(self.last_field.to_owned());
        }

        self.last_field = self.tables.field_name(field);
        let step = self.masks.step(place, field.number);
        if step.is_masked {
            return Err(self.last_field.to_owned());
        }
        let Some(element) = self.masks.element(step) else { return Ok(Holds::Nothing) };
        if !field.is_message() {
            // Another version has a message in these bytes.
            return self.check_whole(Holds::Message(element)).map(|()| Holds::Nothing);
        }
        Ok(match (field.map, field.is_repeated()) {
            (true, _) => Holds::Map(element),
            (false, true) => Holds::List(element),
            (false, false) => Holds::Message(element),
        })
    }

    fn iterate(&mut self, each: &Loop) -> Result<Holds, Secret> {
        let element = match self.follow(&each.range)? {
            Holds::List(place) => Holds::Message(place),
            // A loop over a map gets its keys.
            Holds::Map(_) => Holds::Nothing,
            other => self.check_whole(other).map(|()| Holds::Nothing)?,
        };
        self.locals.push(element);
        self.read(&each.condition)?;
        let collected = match &each.kind {
            LoopKind::Collect(value) => self.follow(value)?,
            LoopKind::All | LoopKind::Exists | LoopKind::ExistsOne => Holds::Nothing,
        };
        self.locals.pop();

        match collected {
            Holds::Message(place) => Ok(Holds::List(place)),
            other => self.check_whole(other).map(|()| Holds::Nothing),
        }
    }

    /// Follows a lookup in a list or a map. In a message, the field is chosen at run time, so it
    /// could be any.
    fn look_up(&mut self, collection: &Node, key: &Node) -> Result<Holds, Secret> {
        self.read(key)?;
        match self.follow(collection)? {
            Holds::List(place) | Holds::Map(place) => Ok(Holds::Message(place)),
            other => self.check_whole(other).map(|()| Holds::Nothing),
        }
    }
}
