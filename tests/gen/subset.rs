//! `subset` in qwerq.toml: generated consumers tell the broker which fields they read.

use crate::support::cli::contains_all;
use crate::support::project::{NOBODY, Project, order};

fn project(lang: &str, subset: &str) -> Project {
    let project = Project::new(&format!(
        "from = \"proto\"\n\n[[queue]]\nname = \"orders\"\nmessage = \"shop.v1.Order\"\n\n\
         [[output]]\nlang = \"{lang}\"\nout = \"queues\"\nstrict = false\n\n[output.subset]\n{subset}\n"
    ));
    project.write("proto/order.proto", &order("  string note = 2;\n"));
    project.write("go.mod", "module example.com/shop\n");
    project
}

#[test]
fn a_generated_consumer_lists_the_fields_of_its_subset() {
    for (lang, file, expected) in [
        ("go", "queues/queues.go", "Reads:       []string{\"id\"},"),
        ("java", "queues/java/queues/Queues.java", "List.of(\"id\")"),
        ("python", "queues/__init__.py", "reads=(\"id\",))"),
        ("typescript", "queues/queues.ts", "reads: [\"id\"] }"),
    ] {
        let project = project(lang, "orders = [\"id\"]");
        project.ok(NOBODY, &[]);
        contains_all(&project.read(file), &[expected]);
    }
}

#[test]
fn a_subset_for_rust_or_with_an_unknown_queue_or_field_is_refused() {
    contains_all(
        &project("rust", "orders = [\"id\"]").exits_with(2, NOBODY, &[]),
        &["`subset` does not apply to lang = \"rust\"", "next: in Rust, put `subset`"],
    );
    contains_all(
        &project("go", "order = [\"id\"]").exits_with(1, NOBODY, &[]),
        &["`subset` names the queue order, which has no client here"],
    );
    contains_all(
        &project("go", "orders = [\"id\", \"nota\"]").exits_with(1, NOBODY, &[]),
        &[
            "`subset` of orders names `nota`, which is not a field of shop.v1.Order",
            "next: use the field name from the .proto file",
        ],
    );
}
