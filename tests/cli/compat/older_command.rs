//! Runs the commands of the last release against this build's broker.

use std::process::Command;

use super::older_broker::older_binary;
use crate::support::broker::Broker;
use crate::support::child::Finish;
use crate::support::project::Project;

/// A repository whose lanes, filter and schedule all use one field, which has the number `number`.
fn project(field: &str, number: u32) -> Project {
    let project = Project::new(&format!(
        "[[queue]]\nname = 'q'\nmessage = 'M'\nlane_by = '{field}'\n\
         [[queue.group]]\nname = 'g'\nwhere = \"{field} == 'a'\"\n\
         [[queue.schedule]]\nname = 's'\nevery = '1d'\nbody = {{ {field} = 'a' }}\n"
    ));
    let proto = format!("syntax = 'proto3'; message M {{ string {field} = {number}; }}");
    project.write("m.proto", &proto);
    project
}

#[test]
fn the_older_apply_reaches_the_same_definition_in_its_own_steps() {
    let Some(older) = older_binary() else { return };
    let broker = Broker::start(&[]);
    for project in [project("tenant", 1), project("account", 2)] {
        let mut apply = Command::new(&older);
        apply.args(["apply", "--force", "q"]).current_dir(project.folder.path());
        broker.configure_client(&mut apply);
        let output = apply.finish();
        assert!(output.status.success(), "{output:?}");

        let mut plan = broker.command(&["apply", "--dry-run"]);
        let output = plan.current_dir(project.folder.path()).finish();
        assert!(output.status.success(), "{output:?}");
    }
}
