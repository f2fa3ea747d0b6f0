//! Seeded messages for `seeded.proto`, with unusual encodings: repeated occurrences, fields in any
//! order, and messages in several parts.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use prost::encoding::encode_varint;
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};
use qwerq_contracts::{Contract, StoredFiles};
use qwerq_test_support::rng::Rng;

use super::delimited;
use super::rules::set_of;

pub(crate) static SET: LazyLock<Vec<u8>> = LazyLock::new(|| {
    set_of(&[
        ("legacy.proto", include_str!("../value_rules/legacy.proto")),
        ("seeded.proto", include_str!("../value_rules/seeded.proto")),
    ])
});

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(SET.as_slice()).expect("the compiler made it"));

/// `All` and the types of its fields.
pub(crate) static CONTRACTS: LazyLock<BTreeMap<String, Contract>> = LazyLock::new(|| {
    let files = StoredFiles::of_set(SET.clone().into()).expect("the schema has it");
    let all = POOL.get_message_by_name("seeded.All").expect("the schema has it");
    let inner =
        all.fields().map(|field| field.kind().as_message().expect("the schema has it").clone());
    let inner = inner.map(|message| {
        if message.is_map_entry() {
            message.map_entry_value_field().kind().as_message().expect("the schema has it").clone()
        } else {
            message
        }
    });
    let names: Vec<String> =
        inner.chain([all.clone()]).map(|message| message.full_name().to_owned()).collect();
    names
        .into_iter()
        .map(|name| {
            (name.clone(), files.contract(&name, None, [0; 32]).expect("the schema has it"))
        })
        .collect()
});

const NUMBERS: [u64; 14] =
    [0, 0, 1, 1, 2, 2, 3, 4, 6, 100, 1 << 32, (1 << 31) + 1, u64::MAX, u64::MAX - 1];
const REALS: [f32; 10] =
    [0.0, -0.0, 0.1, 1.0, 2.0, 2.5, -1.0, f32::NAN, f32::INFINITY, f32::MIN_POSITIVE];
const TEXTS: [&str; 17] = [
    "",
    "",
    "a",
    "ab",
    "a.b",
    "größer",
    "a@b.de",
    "shop.example.com",
    "10.0.0.0",
    "10.0.0.0/8",
    "fe80::1%en0",
    "2001:db8::/32",
    "[::1]:8080",
    "b.de:80",
    "https://u@[::1]:1/a%20b?c#d",
    "../a:b",
    "8b72987b-024a-43b3-B4cf-647a1f925c5d",
];

/// The type and the payload of each message of a seed.
pub(crate) fn messages(seed: u64, count: usize) -> Vec<(&'static str, Vec<u8>)> {
    let mut rng = Rng::new(seed);
    let names: Vec<&str> = CONTRACTS.keys().map(String::as_str).collect();
    (0..count)
        .map(|at| names[at % names.len()])
        .map(|name| (name, message(&mut rng, name)))
        .collect()
}

pub(crate) fn message(rng: &mut Rng, name: &str) -> Vec<u8> {
    fields(rng, &POOL.get_message_by_name(name).expect("the schema has it"), 4)
}

fn fields(rng: &mut Rng, message: &MessageDescriptor, levels: usize) -> Vec<u8> {
    let declared: Vec<FieldDescriptor> = message.fields().collect();
    let mut occurrences = Vec::new();
    for field in declared.iter().filter(|field| levels > 0 || field.kind().as_message().is_none()) {
        let is_repeated = field.is_list() || field.is_map();
        let count = match rng.percent(if message.is_map_entry() {
            90
        } else {
            (200 / declared.len()).min(70)
        }) {
            true => {
                1 + usize::from(rng.percent(if is_repeated { 50 } else { 20 })) * (1 + rng.below(2))
            }
            false => 0,
        };
        occurrences.extend((0..count).map(|_| occurrence(rng, field, levels)));
    }

    // Python's parser drops a map entry that has an unknown field, and the others keep it.
    if !message.is_map_entry() && rng.percent(5) {
        occurrences.push(vec![0xf8, 0x07, 1]);
    }
    rng.shuffle(&mut occurrences);
    occurrences.concat()
}

fn occurrence(rng: &mut Rng, field: &FieldDescriptor, levels: usize) -> Vec<u8> {
    let number = field.number();
    let tag = |wire: u32| varint((field.number() << 3 | wire).into());
    match field.kind() {
        Kind::Message(inner) if field.is_group() => {
            [tag(3), fields(rng, &inner, levels - 1), tag(4)].concat()
        }
        Kind::Message(inner) => delimited(number, &fields(rng, &inner, levels - 1)),
        Kind::String | Kind::Bytes => delimited(number, text(rng).as_bytes()),
        _ if field.is_list() && rng.percent(50) => delimited(
            number,
            &(0..rng.below(3)).flat_map(|_| scalar(rng, field).1).collect::<Vec<_>>(),
        ),
        _ => {
            let (wire, value) = scalar(rng, field);
            [tag(wire), value].concat()
        }
    }
}

/// The wire type and the bytes of a number.
fn scalar(rng: &mut Rng, field: &FieldDescriptor) -> (u32, Vec<u8>) {
    match field.kind() {
        Kind::Float => (5, rng.pick(&REALS).to_le_bytes().into()),
        Kind::Double => (1, f64::from(rng.pick(&REALS)).to_le_bytes().into()),
        Kind::Fixed32 | Kind::Sfixed32 => (5, rng.pick(&NUMBERS).to_le_bytes()[..4].into()),
        Kind::Fixed64 | Kind::Sfixed64 => (1, rng.pick(&NUMBERS).to_le_bytes().into()),
        // Rules are defined only for valid times.
        _ if field.name() == "nanos" => (0, varint(rng.pick(&[0, 1, 2, 999_999_999]))),
        _ if field.name() == "seconds" => (0, varint(rng.pick(&[0, 1, 2, 100, 101, 1 << 35]))),
        _ => (0, varint(rng.pick(&NUMBERS))),
    }
}

/// Returns one of `TEXTS`, often with characters inserted or removed.
fn text(rng: &mut Rng) -> String {
    let mut text: Vec<char> = rng.pick(&TEXTS).chars().collect();
    while rng.percent(30) {
        let at = rng.below(text.len() + 1);
        let new =
            rng.pick(&['a', '0', '9', 'é', '.', ':', '/', '%', '-', '@', '[', ']', ' ', '\n', '_']);
        text.splice(at..(at + rng.below(2)).min(text.len()), rng.percent(70).then_some(new));
    }
    text.into_iter().collect()
}

fn varint(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(number, &mut bytes);
    bytes
}
