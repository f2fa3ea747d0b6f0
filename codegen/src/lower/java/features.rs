//! Reads the feature of edition 2024 that decides where protoc puts a message's Java class.
//!
//! prost-types has no features, so these types mirror the path to it in `descriptor.proto` and
//! `java_features.proto`.

use prost::{Message, bytes::Bytes};

/// The value `YES` of `nest_in_file_class`.
const YES: i32 = 2;

#[derive(Message)]
struct File {
    #[prost(message, repeated, tag = 4)]
    messages: Vec<TopLevelMessage>,
}

#[derive(Message)]
struct TopLevelMessage {
    #[prost(string, tag = 1)]
    name: String,
    #[prost(message, required, tag = 7)]
    options: MessageOptions,
}

#[derive(Message)]
struct MessageOptions {
    #[prost(message, required, tag = 12)]
    features: FeatureSet,
}

#[derive(Message)]
struct FeatureSet {
    #[prost(message, required, tag = 1001)]
    java: JavaFeatures,
}

#[derive(Message)]
struct JavaFeatures {
    #[prost(int32, tag = 5)]
    nest_in_file_class: i32,
}

/// Whether a message, such as `Order` or `Order.Line`, is inside the class of its encoded file.
pub(super) fn nests_in_file_class(file: Bytes, message: &str) -> bool {
    let top_level = message.split('.').next();
    File::decode(file).unwrap_or_default().messages.iter().any(|message| {
        Some(message.name.as_str()) == top_level
            && message.options.features.java.nest_in_file_class == YES
    })
}
