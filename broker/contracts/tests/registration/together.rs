//! Sets that are checked together get the verdicts that they would get alone.

use bytes::Bytes;
use prost::Message as _;
use prost_reflect::prost_types::{FileDescriptorProto, FileDescriptorSet};
use qwerq_contracts::{CheckedFiles, Contract, Fingerprint, files_of_set};

use crate::compile::compile_sources;

/// Returns the set of a message `JobN`, which imports a larger file, after `edit` of its own file.
fn job(n: usize, edit: fn(&mut FileDescriptorProto)) -> Bytes {
    let comment = "x".repeat(2_000);
    let money = format!("syntax = \"proto2\";\nmessage Money{comment} {{}}\nmessage Money {{}}");
    let job = format!(
        "syntax = \"proto2\"; import \"money.proto\";
        message Job{n} {{ optional int32 count = 1; optional Money price = 2; }}"
    );
    let name = format!("job{n}.proto");
    let set = compile_sources(&[("money.proto", &money), (&name, &job)]);
    let mut set = FileDescriptorSet::decode(&*set).expect("the compiler writes a valid set");
    edit(set.file.iter_mut().find(|file| file.name() == name).expect("the set has the file"));
    set.encode_to_vec().into()
}

fn verdict(n: usize, set: &[u8]) -> Result<Fingerprint, String> {
    let contract =
        Contract::compile(set, &format!("Job{n}"), None).map_err(|error| error.to_string())?;
    match contract.breach() {
        Some(breach) => Err(breach.to_string()),
        None => Ok(*contract.fingerprint()),
    }
}

#[test]
fn a_fault_in_one_of_several_sets_refuses_only_that_set() {
    type Edit = fn(&mut FileDescriptorProto);

    let faults: [(bool, Edit); 5] = [
        (true, |_| {}),
        // Another set has a different file of this name.
        (true, |file| file.name = Some("job0.proto".to_owned())),
        (false, |file| file.message_type[0].field[0].default_value = Some("many".to_owned())),
        (false, |file| file.message_type[0].reserved_name.push("count".to_owned())),
        // Only another set has this type.
        (false, |file| file.message_type[0].field[1].type_name = Some(".Job0".to_owned())),
    ];
    for (index, (is_valid, fault)) in faults.into_iter().enumerate() {
        let sets = [job(0, |_| {}), job(1, |_| {}), job(2, fault), job(3, |_| {})];
        let alone: Vec<_> = sets.iter().enumerate().map(|(n, set)| verdict(n, set)).collect();
        assert_eq!(Vec::from_iter(alone.iter().map(Result::is_ok)), [true, true, is_valid, true]);

        let checked = CheckedFiles::of(&CheckedFiles::union(&sets).expect("they share a file"));
        for (n, set) in sets.iter().enumerate() {
            let held = checked.link(set).map_err(|error| error.to_string());
            assert_eq!(held.and_then(|_held| verdict(n, set)), alone[n], "fault {index}, set {n}");
        }
    }
}

#[test]
fn sets_that_are_checked_together_hold_one_copy_of_a_shared_file() {
    let sets: Vec<Bytes> = (10..20).map(|n| job(n, |_| {})).collect();
    let union = CheckedFiles::union(&sets).expect("they share a file");
    assert_eq!(files_of_set(union.clone().into()).unwrap().len(), 11);

    let checked = CheckedFiles::of(&union);
    let mut copies = Vec::new();
    for (n, set) in (10..).zip(&sets) {
        let _held = checked.link(set).unwrap();
        let contract = Contract::compile(set, &format!("Job{n}"), None).unwrap();
        let money = contract.files().iter().find(|file| file.name == "money.proto").unwrap();
        copies.push(money.content.clone());
    }
    assert!(copies.iter().all(|copy| copy.as_ptr() == copies[0].as_ptr()));
}
