//! The parts of a contract that a typed consumer declares to the broker.

use qwerq_proto::wire;

use crate::contract::ContractInfo;

/// What a typed consumer declares about its contract, apart from the fingerprint.
#[derive(Debug, Clone, Default)]
pub(crate) struct Declared {
    reads: Option<&'static [&'static str]>,
    pub(crate) descriptors: bytes::Bytes,
}

impl Declared {
    pub(crate) fn of(contract: &ContractInfo) -> Declared {
        Declared { reads: contract.reads, descriptors: contract.descriptors_to_wire() }
    }

    pub(crate) fn reads_to_wire(&self) -> Option<wire::Reads> {
        self.reads.map(|fields| wire::Reads {
            fields: fields.iter().map(|field| (*field).to_owned()).collect(),
        })
    }
}
