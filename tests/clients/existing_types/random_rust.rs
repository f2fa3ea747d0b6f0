//! Writes seeded random Rust models for the crate in `tests/data/existing-types/random-rust`.

use crate::support::rng::Rng;

const SEED: u64 = 20_270_105;

const HEAD: &str = "use std::collections::BTreeMap;
use std::time::Duration;

use chrono::{DateTime, Utc};
use serde_json::Value;
use uuid::Uuid;

use crate::{Draw, Random};
";

const SCALARS: &str = "bool i8 i64 u64 f32 f64 String [u8;2] Uuid Duration DateTime<Utc> Value";

/// The types of a field, with `T` for a scalar or an earlier model.
const SHAPES: [&str; 6] = [
    "T",
    "Option<T>",
    "Vec<T>",
    "Option<Vec<T>>",
    "BTreeMap<String, T>",
    "Option<BTreeMap<String, T>>",
];

/// Returns the source of a module with nested types, jobs, and a function that sends them.
pub(super) fn models() -> String {
    let mut rng = Rng::new(SEED);
    let mut types: Vec<String> = SCALARS.split(' ').map(str::to_owned).collect();
    let mut source = HEAD.to_owned();
    for at in 0..2 {
        let names = [format!("Level{at}"), format!("Part{at}"), format!("Choice{at}")];
        source += &plain_enum(&names[0], at == 0);
        source += &structure(&names[1], "message", &field_types(&mut rng, &types, 3));
        source += &data_enum(&names[2], &field_types(&mut rng, &types, 3));
        types.extend(names);
    }

    let jobs: Vec<String> = (0..8).map(|at| format!("Job{at}")).collect();
    for job in &jobs {
        let attribute = format!("queue({:?})", job.to_lowercase());
        source += &structure(job, &attribute, &field_types(&mut rng, &types, 8));
    }
    source + &format!("round_trips!({});\n", jobs.join(", "))
}

fn field_types(rng: &mut Rng, types: &[String], count: usize) -> Vec<String> {
    let field_type = |_| {
        let element = &types[rng.below(types.len())];
        let (before, after) = SHAPES[rng.below(SHAPES.len())].rsplit_once('T').expect("it has a T");
        format!("{before}{element}{after}")
    };
    (0..count).map(field_type).collect()
}

fn plain_enum(name: &str, has_own_numbers: bool) -> String {
    let (attribute, low) = if has_own_numbers {
        ("enumeration(own_numbers)", "Low")
    } else {
        ("enumeration", "Low = 1")
    };
    let draw = "if random.draw() { Self::Low } else { Self::High }";
    item(attribute, &format!("enum {name} {{ {low}, High }}"), name, draw)
}

fn structure(name: &str, attribute: &str, types: &[String]) -> String {
    let mut fields = String::new();
    let mut values = String::new();
    for (at, ty) in types.iter().enumerate() {
        fields += &format!("f{at}: {ty}, ");
        values += &format!("f{at}: random.draw(), ");
    }
    item(attribute, &format!("struct {name} {{ {fields} }}"), name, &format!("Self {{ {values} }}"))
}

fn data_enum(name: &str, types: &[String]) -> String {
    let mut variants = String::new();
    let mut arms = String::new();
    for (at, ty) in types.iter().enumerate() {
        variants += &format!("V{at}({ty}), ");
        arms += &format!("{at} => Self::V{at}(random.draw()), ");
    }
    let draw = format!("match random.below({}) {{ {arms} _ => Self::Unit }}", types.len() + 1);
    item("message", &format!("enum {name} {{ {variants} Unit }}"), name, &draw)
}

fn item(attribute: &str, declaration: &str, name: &str, draw: &str) -> String {
    format!(
        "#[qwerq::{attribute}]\n#[derive(Clone, Debug, PartialEq)]\n{declaration}\n\
         impl Draw for {name} {{ fn draw(random: &mut Random) -> Self {{ {draw} }} }}\n"
    )
}
