//! Which pairs of versions misread each other's messages. prost-reflect is the reference decoder.

use prost::Message;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value};
use qwerq_contracts::compatibility::{Conversion, Effect, Version, compare};
use qwerq_contracts::{Contract, StoredFiles, json};
use qwerq_proto::option_value::{Direction, Level};

use crate::compile::compile_sources;
use crate::rng::Rng;

fn descriptors(syntax: &str, body: &str) -> Vec<u8> {
    compile_sources(&[("m.proto", &format!("syntax = \"{syntax}\"; message M {{ {body} }}"))])
}

fn contract(syntax: &str, body: &str) -> Contract {
    Contract::compile(&descriptors(syntax, body), "M", None).expect("it compiles")
}

/// Returns the descriptors that a client of the contract sends.
fn client_descriptors(body: &str) -> Vec<u8> {
    let files = StoredFiles::of_set(descriptors("proto3", body).into()).expect("it links");
    files.client_descriptors("M", None).expect("it has the type")
}

/// Returns the most serious difference, as its effect and path.
fn worst(syntax: &str, written: &str, read: &str, fields: Option<&[String]>) -> String {
    let reading = contract(syntax, read).reading(&contract(syntax, written), fields);
    reading.first().map(|it| format!("{:?} {}", it.effect, it.path)).unwrap_or_default()
}

#[test]
fn each_kind_of_change_has_its_effect() {
    for (written, read, expected) in [
        ("int64 a = 1;", "sint64 a = 1;", "Misread M.a"),
        ("string a = 1; string b = 2;", "string b = 1; string a = 2;", "Misread M.b"),
        ("string a = 1;", "reserved 1; string a = 2;", "Misread M.a"),
        ("repeated string a = 1;", "string a = 1;", "Misread M.a"),
        ("map<string, int32> a = 1;", "map<string, float> a = 1;", "Misread M.a"),
        ("bool a = 1; bool b = 2;", "oneof o { bool a = 1; bool b = 2; }", "Misread M.a"),
        ("oneof o { bool a = 1; bool b = 2; }", "bool a = 1; bool b = 2;", ""),
        ("oneof o { bool a = 1; }", "oneof p { bool a = 1; bool b = 2; }", ""),
        ("enum E { X = 0; Y = 1; } E a = 1;", "enum E { Y = 0; X = 1; } E a = 1;", "Misread M.a"),
        ("enum E { X = 0; Y = 1; } E a = 1;", "enum F { X = 0; Z = 1; } F a = 1;", "Renamed M.a"),
        ("int32 a = 1;", "int64 a = 1;", ""),
        ("int64 a = 1;", "int32 a = 1;", "Narrowed M.a"),
        ("int64 a = 1;", "int64 b = 1;", "Renamed M.b"),
        ("M next = 1; bool a = 2;", "M next = 1;", "Dropped M.a"),
    ] {
        assert_eq!(worst("proto3", written, read, None), expected, "{written} -> {read}");
    }

    for (written, read, expected) in [
        ("optional int32 a = 1 [default = 5];", "optional int32 a = 1;", "Misread M.a"),
        ("optional int32 a = 1 [default = -5];", "optional int64 a = 1 [default = -5];", ""),
        ("", "required int32 a = 1;", "Misread M.a"),
        ("required int32 a = 1;", "optional int32 a = 1;", ""),
    ] {
        assert_eq!(worst("proto2", written, read, None), expected, "{written} -> {read}");
    }
}

#[test]
fn only_the_declared_fields_count() {
    let written = "message L { string sku = 1; int64 unit_price = 2; } string id = 1; \
        map<string, L> lines = 2; oneof paid_by { string card = 3; }";
    let read = written.replace("int64", "double");
    for (field, expected) in [
        ("id", ""),
        ("paid_by", ""),
        ("lines.sku", ""),
        ("lines", "Misread M.L.unit_price"),
        ("lines.unitPrice", "Misread M.L.unit_price"),
        ("unknown", "Misread M.L.unit_price"),
    ] {
        assert_eq!(worst("proto3", written, &read, Some(&[field.to_owned()])), expected, "{field}");
    }
}

#[test]
fn a_break_inside_a_oneof_member_spares_the_other_members() {
    let written = "enum E { X = 0; Y = 1; } message Money { int64 cents = 1; } \
        message A { E e = 1; } message B { Money money = 1; } message C { E e = 1; } \
        message Source { fixed32 id = 1; } \
        oneof kind { A a = 1; B b = 2; C c = 3; } Source source = 4;";
    let writer = contract("proto3", written);
    // The members `a`, `b` and `c`, each with an empty message.
    let payloads: [[u8; 2]; 3] = [[0x0a, 0], [0x12, 0], [0x1a, 0]];

    for (before, after, expected) in [
        ("int64", "sint64", [false, true, false]),
        ("X = 0; Y = 1;", "Y = 0; X = 1;", [true, false, true]),
        ("fixed32", "float", [true, true, true]),
    ] {
        let reading = contract("proto3", &written.replace(before, after)).reading(&writer, None);
        let misread = payloads.map(|payload| reading.misread(&payload).is_some());
        assert_eq!(misread, expected, "{before} -> {after}");
    }
}

#[test]
fn a_misread_payload_is_converted_by_name_unless_that_loses_a_value() {
    let swapped = ("string a = 1; string b = 2;", "string b = 1; string a = 2;");
    let enums = ("enum E { X = 0; Y = 1; } E a = 1;", "enum E { Y = 0; X = 1; } E a = 1;");
    let maps = ("map<string, int64> a = 1;", "map<string, sint64> a = 1;");
    let lists = ("repeated int32 a = 1;", "sint32 a = 1;");
    for ((written, read), sent, expected) in [
        (swapped, r#"{"a":"ann"}"#, r#"{"a":"ann"}"#),
        (swapped, "{}", "unneeded"),
        (enums, "{}", r#"{"a":"X"}"#),
        (maps, r#"{"a":{"k":"-991"}}"#, r#"{"a":{"k":"-991"}}"#),
        (lists, r#"{"a":[7]}"#, r#"{"a":7}"#),
        (lists, r#"{"a":[7,8]}"#, "loses M.a"),
        (("int64 a = 1;", "sint32 a = 1;"), r#"{"a":"5000000000"}"#, "loses M.a"),
        (("int64 a = 1;", "string a = 1;"), r#"{"a":"1"}"#, "loses M.a"),
        (("int32 a = 1; bool b = 2;", "sint32 a = 1;"), r#"{"a":1,"b":true}"#, "loses M.b"),
    ] {
        let [writer, reader] = [written, read].map(|body| contract("proto3", body));
        let root =
            |it: &Contract| it.pool().expect("it links").get_message_by_name("M").expect("M");
        let payload = json::decode(&root(&writer), sent.as_bytes()).expect("it fits");

        let outcome = match reader.convert(&writer, &reader.reading(&writer, None), &payload) {
            Conversion::Unneeded => "unneeded".to_owned(),
            Conversion::Lossy(difference) => format!("loses {}", difference.path),
            Conversion::Converted(bytes) => {
                let message = DynamicMessage::decode(root(&reader), &bytes[..]).expect("valid");
                serde_json::to_string(&message).expect("it has a JSON form")
            }
        };
        assert_eq!(outcome, expected, "{written} -> {read}: {sent}");
    }
}

#[test]
fn damaged_client_descriptors_cause_no_panic() {
    let body = "enum E { X = 0; } map<string, M> a = 1; oneof o { E b = 2; sint32 c = 3; }";
    let writer = contract("proto3", body);
    let intact = client_descriptors(body);
    let mut usable = 0;
    for index in 0..intact.len() {
        for byte in [0, 1, 2, 3, 10, 11, 14, 0x7f, 0xff] {
            let mut damaged = intact.clone();
            damaged[index] = byte;
            let Some(reader) = Contract::from_descriptors(&damaged) else { continue };
            let reading = reader.reading(&writer, None);
            let _ =
                reader.first_change(&writer, &reading, None, b"\x0a\x05\x0a\x01k\x12\0\x10\x05");
            usable += 1;
        }
    }
    assert!(usable > 20 && usable < intact.len() * 9, "{usable}");
}

const TYPES: [&str; 17] = [
    "int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "sfixed32", "fixed64",
    "sfixed64", "bool", "float", "double", "string", "bytes", "E", "M",
];

#[derive(Clone, Copy, PartialEq)]
enum Form {
    Singular,
    Repeated,
    InOneof,
}

#[derive(Clone, Copy)]
struct Field {
    name: usize,
    number: usize,
    kind: usize,
    form: Form,
}

/// A recursive message with one enum.
#[derive(Clone)]
struct Schema {
    fields: Vec<Field>,
    removed: Vec<Field>,
    values: Vec<&'static str>,
}

impl Field {
    fn random(rng: &mut Rng, number: usize) -> Field {
        let form = rng.pick(&[Form::Singular, Form::Singular, Form::Repeated, Form::InOneof]);
        Field { name: number, number, kind: rng.below(TYPES.len()), form }
    }
}

impl Schema {
    /// Makes one random change. `unused` is a number that no field has had.
    fn change(&mut self, rng: &mut Rng, unused: usize) {
        let at = rng.below(self.fields.len());
        let new = Field::random(rng, unused);
        let field = &mut self.fields[at];
        match rng.below(10) {
            0 => field.kind = new.kind,
            // Neighbouring types are mostly wire-compatible.
            1 | 2 => field.kind = (field.kind + rng.pick(&[1, 2, TYPES.len() - 1])) % TYPES.len(),
            3 => field.form = new.form,
            4 => field.name = unused,
            5 => field.number = unused,
            6 => {
                let name = field.name;
                self.fields[at].name = std::mem::replace(&mut self.fields[0].name, name);
            }
            7 => self.fields.push(new),
            8 => self.removed.push(self.fields.remove(at)),
            _ => rng.shuffle(&mut self.values),
        }
    }

    fn text(&self) -> String {
        let mut text = "enum E {".to_owned();
        for (number, name) in self.values.iter().enumerate() {
            text += &format!("{name} = {number};");
        }
        text += "}";
        for Field { name, number, .. } in &self.removed {
            text += &format!("reserved {number}; reserved \"f{name}\";");
        }

        let mut members = "bool member = 99;".to_owned();
        for Field { name, number, kind, form } in &self.fields {
            let declaration = format!("{} f{name} = {number};", TYPES[*kind]);
            match form {
                Form::Singular => text += &declaration,
                Form::Repeated => text += &format!("repeated {declaration}"),
                Form::InOneof => members += &declaration,
            }
        }
        format!("{text} oneof choice {{ {members} }}")
    }
}

fn random_message(rng: &mut Rng, descriptor: &MessageDescriptor, depth: usize) -> DynamicMessage {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        if depth > 0 && rng.percent(60) {
            let mut value = random_value(rng, &field.kind(), depth);
            if field.is_list() {
                value = Value::List(vec![value, random_value(rng, &field.kind(), depth)]);
            }
            message.set_field(&field, value);
        }
    }
    message
}

fn random_value(rng: &mut Rng, kind: &Kind, depth: usize) -> Value {
    match kind {
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(rng.pick(&[1, 991, -5])),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(rng.pick(&[1, -5, 1 << 40])),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(rng.pick(&[1, 991, u32::MAX])),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(rng.pick(&[1, 1 << 40, u64::MAX])),
        Kind::Bool => Value::Bool(true),
        Kind::Float => Value::F32(1.5),
        Kind::Double => Value::F64(2.5),
        Kind::String => Value::String(rng.pick(&["ada", "bob"]).to_owned()),
        Kind::Bytes => Value::Bytes(rng.pick(&[&b"ada"[..], b"\xff"]).into()),
        Kind::Enum(_) => Value::EnumNumber(rng.pick(&[1, 2])),
        Kind::Message(inner) => Value::Message(random_message(rng, inner, depth - 1)),
    }
}

/// Whether each field that both messages name has the same value in both.
fn have_same_values(written: &DynamicMessage, read: &DynamicMessage) -> bool {
    written.descriptor().fields().all(|field| {
        let Some(other) = read.descriptor().get_field_by_name(field.name()) else { return true };
        let are_absent = !written.has_field(&field) && !read.has_field(&other);
        let kinds = [field.kind(), other.kind()];
        are_absent || is_same(&written.get_field(&field), &read.get_field(&other), &kinds)
    })
}

fn is_same(written: &Value, read: &Value, kinds: &[Kind; 2]) -> bool {
    match (written, read, kinds) {
        (Value::Message(written), Value::Message(read), _) => have_same_values(written, read),
        (Value::List(written), Value::List(read), _) => {
            written.len() == read.len()
                && written.iter().zip(read).all(|(a, b)| is_same(a, b, kinds))
        }
        (Value::EnumNumber(a), Value::EnumNumber(b), [Kind::Enum(old), Kind::Enum(new)]) => {
            old.get_value(*a).zip(new.get_value(*b)).is_some_and(|(a, b)| a.name() == b.name())
        }
        _ => scalar_text(written) == scalar_text(read),
    }
}

fn scalar_text(value: &Value) -> String {
    match value {
        Value::Bool(flag) => u8::from(*flag).to_string(),
        Value::I32(number) | Value::EnumNumber(number) => number.to_string(),
        Value::I64(number) => number.to_string(),
        Value::U32(number) => number.to_string(),
        Value::U64(number) => number.to_string(),
        Value::String(text) => format!("{:?}", text.as_bytes()),
        Value::Bytes(bytes) => format!("{:?}", &bytes[..]),
        Value::List(values) => format!("a list of {}", values.len()),
        Value::Message(_) => "a message".to_owned(),
        other => format!("{other:?}"),
    }
}

/// Whether the default rule allows the change.
fn is_compatible(texts: &[String; 2]) -> bool {
    let [old, new] = texts
        .each_ref()
        .map(|text| Version::compile(&descriptors("proto3", text), "M", None).expect("it links"));
    let changes = compare(&old, &new).expect("they are small");
    !changes.iter().any(|change| change.breaks.refused(Level::WireJson, Direction::Full))
}

#[test]
fn random_changes_are_reported_if_they_change_a_value_and_not_if_they_are_compatible() {
    let mut changed = 0;
    let mut narrowed = 0;
    let mut compatible = 0;
    for seed in 0..300 {
        let rng = &mut Rng::new(seed);
        let fields = (1..=6).map(|number| Field::random(rng, number)).collect();
        let old = Schema { fields, removed: Vec::new(), values: vec!["X", "Y", "Z"] };
        let mut new = old.clone();
        for unused in 10..=10 + rng.below(2) {
            new.change(rng, unused);
        }

        let texts = [old.text(), new.text()];
        let is_compatible = is_compatible(&texts);
        compatible += usize::from(is_compatible);
        let versions = texts.each_ref().map(|text| {
            let contract = contract("proto3", text);
            let pool = contract.pool().expect("it links");
            (contract, pool.get_message_by_name("M").expect("the root"))
        });
        for (from, to) in [(0, 1), (1, 0)] {
            let ((writer, written_type), (reader, read_type)) = (&versions[from], &versions[to]);
            let reading = reader.reading(writer, None);
            let described = Contract::from_descriptors(&client_descriptors(&texts[to]));
            let described = described.expect("the descriptors are usable");
            let described_reading = described.reading(writer, None);
            for _ in 0..8 {
                let written = random_message(rng, written_type, 2);
                let payload = written.encode_to_vec();
                let read = DynamicMessage::decode(read_type.clone(), &payload[..]);
                let is_changed = !read.is_ok_and(|read| have_same_values(&written, &read));
                let effect = reading.misread(&payload).map(|difference| difference.effect);

                let context = format!("seed {seed}: {} -> {}", texts[from], texts[to]);
                assert!(effect.is_some() || !is_changed, "not reported; {context}");
                assert!(effect.is_none() || is_changed || !is_compatible, "reported; {context}");
                let is_noticed = described_reading.misread(&payload).is_some();
                assert!(is_noticed || !is_changed, "not reported with descriptors; {context}");
                changed += usize::from(is_changed);
                narrowed += usize::from(effect == Some(Effect::Narrowed));
            }
        }
    }
    assert!(changed > 500 && narrowed > 20 && compatible > 30, "{changed} {narrowed} {compatible}");
}
