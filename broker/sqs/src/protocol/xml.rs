//! Converts a JSON-protocol result to query-protocol XML, in which a list or a map is a repeated
//! element.

use serde_json::{Map, Value};

use crate::error::Error;
use crate::parameter::is_character;

const DECLARATION: &str = r#"<?xml version="1.0" encoding="UTF-8"?>"#;
const NAMESPACE: &str = r#"xmlns="http://queue.amazonaws.com/doc/2012-11-05/""#;

pub(super) fn answer(action: &str, result: Option<Vec<u8>>, request_id: &str) -> String {
    let mut xml = Xml { text: format!("{DECLARATION}<{action}Response {NAMESPACE}>"), action };
    if let Some(result) = result {
        xml.value(
            &format!("{action}Result"),
            &serde_json::from_slice(&result).expect("an action gives JSON"),
        );
    }
    xml.element("ResponseMetadata", |xml| xml.leaf("RequestId", request_id));
    xml.text + "</" + action + "Response>"
}

pub(super) fn refusal(error: &Error, fault: &str, request_id: &str) -> String {
    let mut xml = Xml { text: format!("{DECLARATION}<ErrorResponse {NAMESPACE}>"), action: "" };
    xml.element("Error", |xml| {
        xml.leaf("Type", fault);
        xml.leaf("Code", error.kind.code());
        xml.leaf("Message", &error.message);
        xml.leaf("Detail", "");
    });
    xml.leaf("RequestId", request_id);
    xml.text + "</ErrorResponse>"
}

struct Xml<'a> {
    text: String,
    action: &'a str,
}

impl Xml<'_> {
    fn value(&mut self, name: &str, value: &Value) {
        match (name, value) {
            ("Attributes", Value::Object(map)) => self.map("Attribute", "Name", map),
            ("MessageAttributes", Value::Object(map)) => self.map("MessageAttribute", "Name", map),
            ("Tags", Value::Object(map)) => self.map("Tag", "Key", map),
            (_, Value::Object(fields)) => self.element(name, |xml| {
                for (name, value) in fields {
                    xml.value(name, value);
                }
            }),
            (_, Value::Array(items)) => {
                let of_action = format!("{}ResultEntry", self.action);
                let name = match name {
                    "Messages" => "Message",
                    "QueueUrls" | "queueUrls" => "QueueUrl",
                    "Failed" => "BatchResultErrorEntry",
                    _ => &of_action,
                };
                for item in items {
                    self.value(name, item);
                }
            }
            (_, Value::String(text)) => self.leaf(name, text),
            (_, Value::Bool(_) | Value::Number(_)) => self.leaf(name, &value.to_string()),
            (_, Value::Null) => {}
        }
    }

    fn map(&mut self, name: &str, key_name: &str, map: &Map<String, Value>) {
        for (key, value) in map {
            self.element(name, |xml| {
                xml.leaf(key_name, key);
                xml.value("Value", value);
            });
        }
    }

    fn element(&mut self, name: &str, content: impl FnOnce(&mut Self)) {
        self.text.extend(["<", name, ">"]);
        content(self);
        self.text.extend(["</", name, ">"]);
    }

    fn leaf(&mut self, name: &str, text: &str) {
        self.element(name, |xml| {
            for character in text.chars() {
                match character {
                    '&' => xml.text.push_str("&amp;"),
                    '<' => xml.text.push_str("&lt;"),
                    '>' => xml.text.push_str("&gt;"),
                    '"' => xml.text.push_str("&quot;"),
                    // An XML parser would normalise a literal carriage return to a line feed.
                    '\r' => xml.text.push_str("&#xD;"),
                    _ if is_character(character) => xml.text.push(character),
                    _ => xml.text.push(char::REPLACEMENT_CHARACTER),
                }
            }
        });
    }
}
