//! Schemas and payloads shared by the targets `contract_rules` and `contract_oracles`.

pub(crate) mod compile;
pub(crate) mod json;
pub(crate) mod rules;
pub(crate) mod seeded;

/// Encodes a length-delimited field.
pub(crate) fn delimited(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut field = Vec::new();
    prost::encoding::bytes::encode(number, &bytes.to_vec(), &mut field);
    field
}
