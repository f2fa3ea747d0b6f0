//! The compiler decides whether a struct converts, where its tokens do not tell. A struct with only
//! prost's types remains a prost message.

use std::collections::HashMap;
use std::fmt::{self, Debug};

use qwerq::payload::{Encode, Payload};
use qwerq::prost::Message;
use qwerq::{CallContract, Contract};
use uuid::Uuid;

use super::generated::ledger::legacy;
use super::generated::ledger::v1 as generated;
use super::model::{self, Sweep};
use super::wire::assert_same;

fn assert_prost<M: Message + Default + Debug>() {}

fn leaf(text: &str) -> generated::Tree {
    generated::Tree { node: Some(generated::tree::Node::Leaf(text.to_owned())) }
}

fn branch(child: generated::Tree) -> generated::Tree {
    let branch = generated::Branch { children: vec![child] };
    generated::Tree { node: Some(generated::tree::Node::Branch(branch)) }
}

/// Declares the recursive types, which differ only in the type of a leaf.
macro_rules! tree {
    ($module:ident, $leaf:ty) => {
        mod $module {
            #[qwerq::queue("ledger.trees", schema = "tests/ledger")]
            #[derive(Debug, PartialEq)]
            pub(super) struct Tree {
                pub(super) node: Option<Node>,
            }

            #[qwerq::oneof("ledger.v1.Tree.node", schema = "tests/ledger")]
            #[derive(Debug, PartialEq)]
            pub(super) enum Node {
                Leaf($leaf),
                Branch(Branch),
            }

            #[qwerq::message("ledger.v1.Branch", schema = "tests/ledger")]
            #[derive(Debug, PartialEq)]
            pub(super) struct Branch {
                pub(super) children: Vec<Tree>,
            }

            pub(super) fn with_one_leaf(leaf: $leaf) -> Tree {
                let children = vec![Tree { node: Some(Node::Leaf(leaf)) }];
                Tree { node: Some(Node::Branch(Branch { children })) }
            }
        }
    };
}

tree!(of_strings, String);
tree!(of_ids, uuid::Uuid);

#[test]
fn recursive_types_convert_if_one_of_them_does() {
    let text = Uuid::max().to_string();
    let generated = branch(leaf(&text));

    assert_prost::<of_strings::Branch>();
    assert_same(&of_strings::with_one_leaf(text), &generated);
    assert_same(&of_ids::with_one_leaf(Uuid::max()), &generated);
}

#[test]
fn nesting_is_limited_as_in_prost() {
    let nested = |levels: usize| {
        let tree = (0..levels).fold(leaf(&Uuid::nil().to_string()), |tree, _| branch(tree));
        of_ids::Tree::decode_payload(tree.encode_to_vec().into())
    };

    assert!(nested(51).unwrap_err().to_string().ends_with("nested too deeply"));
    assert!(nested(50).is_ok());
}

#[test]
fn an_alias_is_no_own_type_whatever_its_name() {
    type Uuid = String;

    #[qwerq::queue("ledger.lookup", reply = generated::Receipt, schema = "tests/ledger")]
    #[derive(PartialEq)]
    struct Account {
        id: Uuid,
        name: Option<Uuid>,
    }

    #[qwerq::queue("ledger.entries", subset, schema = "tests/ledger")]
    struct Entry {
        accounts: HashMap<Uuid, Account>,
        blob: qwerq::Bytes,
        #[cfg(any())]
        owner: Option<Missing>,
    }

    fn empty<C: Contract + CallContract>() -> (C::Message, C::Reply) {
        Default::default()
    }

    let (mut account, _) = empty::<Account>();
    account.name = Some("Ada".to_owned());
    assert_eq!(account.name(), "Ada");
    assert_eq!(format!("{account:?}"), r#"Account { id: "", name: Some("Ada") }"#);

    let entry = Entry { accounts: [("a".to_owned(), account)].into(), ..Entry::default() };
    let generated = generated::Entry::decode(&*entry.encode_to_vec()).unwrap();
    assert_eq!(generated.accounts["a"].name(), "Ada");
    assert_eq!(Entry::decode(&*generated.encode_to_vec()).unwrap().accounts, entry.accounts);
}

#[test]
fn a_struct_converts_because_a_nested_one_does() {
    #[qwerq::queue("ledger.entries", subset, schema = "tests/ledger")]
    #[derive(Debug, Default, PartialEq)]
    struct Payee {
        payee: Option<model::Account>,
        #[qwerq(unchecked)]
        method: Option<generated::entry::Method>,
    }

    let method = Some(generated::entry::Method::Card("visa".to_owned()));
    let own = Payee { payee: Some(model::Account::default()), method: method.clone() };
    let payee = Some(generated::Account { id: Uuid::nil().to_string(), name: None });
    assert_same(&own, &generated::Entry { payee, method, ..generated::Entry::default() });
    assert_same(&Payee::default(), &());
    assert_eq!(serde_json::to_string(&model::account()).unwrap(), r#"{"name":"Ada"}"#);
}

/// A prost message would have a getter with this name.
impl model::Account {
    fn name(&self) -> usize {
        self.name.iter().count()
    }
}

#[test]
fn a_struct_that_converts_writes_its_own_traits_and_methods() {
    #[qwerq::message("ledger.v1.Account", own_types, schema = "tests/ledger")]
    struct Secret {
        id: Uuid,
        name: Option<String>,
    }

    impl Debug for Secret {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("Secret")
        }
    }

    impl Default for Secret {
        fn default() -> Secret {
            Secret { id: Uuid::max(), name: None }
        }
    }

    assert_eq!(format!("{:?}", Secret::default()), "Secret");
    assert!(Secret::decode_payload(qwerq::Bytes::new()).is_err(), "a default is never substituted");
    assert_eq!(model::account().name(), 1);
}

#[test]
fn a_unit_struct_is_a_prost_message() {
    assert_prost::<Sweep>();
    assert_same(&Sweep, &generated::Sweep {});
    assert_eq!(format!("{Sweep:?}"), "Sweep");
}

#[qwerq::enumeration("ledger.legacy.Level", schema = "tests/ledger")]
#[derive(Clone, Copy, Debug, PartialEq)]
enum Level {
    High = 2,
    Low = 1,
}

#[test]
fn proto2_keeps_its_defaults_and_groups() {
    #[qwerq::queue("ledger.legacy", subset, schema = "tests/ledger")]
    #[derive(PartialEq)]
    struct InPlace {
        id: String,
        rate: f64,
        currency: Option<String>,
        #[prost(enumeration = "Level")]
        level: Option<i32>,
        part: Option<legacy::Part>,
    }

    #[qwerq::queue("ledger.legacy", subset, schema = "tests/ledger")]
    #[derive(Debug, PartialEq)]
    struct Converted {
        id: String,
        rate: f64,
        part: legacy::Part,
    }

    let empty = InPlace::default();
    assert_eq!((empty.rate, empty.currency(), empty.level()), (-1.5, "EUR", Level::High));

    let part = legacy::Part { note: vec![legacy::part::Note { text: Some("a".to_owned()) }] };
    let generated = legacy::Record { part: Some(part.clone()), ..legacy::Record::default() };
    assert_same(&InPlace { part: Some(part.clone()), ..empty }, &generated);
    assert_same(&Converted { id: String::new(), rate: -1.5, part }, &generated);

    let error = Converted::decode_payload(().encode_payload().unwrap().into()).unwrap_err();
    assert!(error.to_string().ends_with("field `id`: the field is missing"), "{error}");
}

#[test]
fn a_field_may_name_its_struct_as_self() {
    #[qwerq::queue("samples", subset, schema = "tests/contracts")]
    #[derive(Debug, PartialEq)]
    struct Sample {
        an_int64: model::Cents,
        inner: Option<Box<Self>>,
    }

    let inner = Sample { an_int64: model::Cents { value: 1 }, inner: None };
    let outer = Sample { an_int64: model::Cents { value: 0 }, inner: Some(inner.into()) };
    assert_eq!(outer.encode_payload().unwrap(), b"\xfa\x01\x02\x20\x01");
}

#[test]
fn a_required_field_is_not_defaulted_if_only_the_compiler_knows_that_the_struct_converts() {
    #[derive(Debug, qwerq::Field)]
    struct RecordId(String);

    #[qwerq::queue("ledger.legacy", subset, schema = "tests/ledger")]
    #[derive(Debug)]
    struct Record {
        id: RecordId,
    }

    let error = Record::decode_payload(qwerq::Bytes::new()).unwrap_err();
    assert!(error.to_string().ends_with("field `id`: the field is missing"), "{error}");
}
