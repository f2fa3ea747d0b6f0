//! `apply --print-options`, through which the clients' test brokers read qwerq.toml.
//!
//! Each line is `QUEUE NAME VALUE` or `QUEUE:GROUP NAME VALUE`, with the option's name and unit as
//! in wire.proto. Routers are expanded. Released clients parse this format, so it must not change.

use qwerq_proto::queue_option::{self, Value};

use super::wanted::{GivenOption, Queue};
use crate::failure::Failure;
use crate::output::Output;

/// Prints the options that the file declares for each queue and group.
pub(super) fn run(queues: &[Queue]) -> Result<(), Failure> {
    let mut output = Output::stdout();
    for queue in queues {
        print(&mut output, &queue.name, &queue.options)?;
        for group in &queue.groups {
            print(&mut output, &format!("{}:{}", queue.name, group.name), &group.options)?;
        }
    }
    output.flush()
}

fn print(output: &mut Output, target: &str, options: &[GivenOption]) -> Result<(), Failure> {
    let declared = options.iter().filter_map(|(_, given)| given.value.as_ref());
    for (option, value) in declared.flat_map(queue_option::given) {
        let value = match value {
            Value::Text(text) => text,
            Value::Number(number) => number.to_string(),
        };
        output.line(format!("{target} {} {value}", option.name))?;
    }
    Ok(())
}
