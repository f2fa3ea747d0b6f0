//! Sends the lines of `stubs.rs` to a program, or turns them into calls of a command-line tool.

use std::io::{BufRead, BufReader, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde_json::{Value, json};

use super::stubs::TOKEN;
use crate::support::child::Finish;
use crate::support::cli::stderr;
use crate::support::patience::TimeoutReader;

/// Where a client connects to.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) address: SocketAddr,
    pub(super) token: &'static str,
    /// The path of the CA, or an empty string for no TLS.
    pub(super) ca: String,
}

/// A tool that finds the service by reflection.
#[derive(Clone, Copy)]
pub(super) enum Tool {
    Grpcurl,
    BufCurl,
}

/// A client. Dropping it kills its program.
pub(super) enum Driver {
    Program { child: Child, answers: BufReader<TimeoutReader<ChildStdout>> },
    Tool { tool: Tool, program: PathBuf, service: String, target: Target },
}

impl Driver {
    pub(super) fn program(mut command: Command, target: &Target) -> Driver {
        command.args([&target.address.to_string(), target.token, &target.ca]);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
        let stdout = child.stdout.take().expect("stdout is piped");
        let answers = BufReader::new(TimeoutReader::new("the driver answers", stdout));
        Driver::Program { child, answers }
    }

    pub(super) fn tool(tool: Tool, program: &Path, service: &str, target: &Target) -> Driver {
        let (program, service) = (program.to_owned(), service.to_owned());
        Driver::Tool { tool, program, service, target: target.clone() }
    }

    pub(super) fn ask(&mut self, line: &str) -> String {
        match self {
            Driver::Program { child, answers } => {
                let stdin = child.stdin.as_mut().expect("stdin is piped");
                writeln!(stdin, "{line}").expect("the driver runs");
                let mut answer = String::new();
                answers.read_line(&mut answer).expect("stdout is text");
                answer.trim_end().to_owned()
            }
            Driver::Tool { tool, program, service, target } => {
                let (method, request) = request_of(line);
                let mut command = Command::new(program);
                tool.call(&mut command, target, &format!("{service}/{method}"), &request);
                let output = command.finish();
                if !output.status.success() {
                    return format!("error {}", stderr(&output));
                }
                answer_of(method, &serde_json::from_slice(&output.stdout).expect("JSON"))
            }
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if let Driver::Program { child, .. } = self {
            // It may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Tool {
    fn call(self, command: &mut Command, target: &Target, path: &str, request: &Value) {
        let Target { address, token, ca } = target;
        let common = ["-H", &format!("authorization: Bearer {token}"), "-d", &request.to_string()];
        // If reflection is refused, `buf curl` only says that it has not found the service.
        let reflect = ["--reflect-header", &format!("authorization: Bearer {TOKEN}")];
        match (self, ca.as_str()) {
            (Tool::Grpcurl, "") => {
                command.args(common).args(["-plaintext", &address.to_string(), path])
            }
            (Tool::Grpcurl, _) => {
                command.args(common).args(["-cacert", ca, &address.to_string(), path])
            }
            (Tool::BufCurl, "") => {
                let url = format!("http://{address}/{path}");
                command.args(["curl", "--http2-prior-knowledge", &url]).args(common).args(reflect)
            }
            (Tool::BufCurl, _) => {
                let url = format!("https://{address}/{path}");
                command.args(["curl", "--cacert", ca, &url]).args(common).args(reflect)
            }
        };
    }
}

fn request_of(line: &str) -> (&'static str, Value) {
    match line.split(' ').collect::<Vec<_>>()[..] {
        ["publish", id, total] => ("Publish", json!({"body": {"id": id, "totalCents": total}})),
        ["take", lease_ms] => ("Take", json!({"leaseMs": lease_ms, "waitMs": 200})),
        ["renew", lease] => ("Renew", json!({"leases": [lease]})),
        ["ack", lease] => ("Ack", json!({"leases": [lease]})),
        _ => panic!("{line} is no command"),
    }
}

fn answer_of(method: &str, response: &Value) -> String {
    let job = &response["jobs"][0];
    match method {
        "Publish" => "published".to_owned(),
        "Take" if job.is_null() => "none".to_owned(),
        "Take" => {
            let Value::Object(delivery) = &job["delivery"] else { panic!("{job}") };
            format!("{} {} {}", job["body"]["id"], delivery["attempt"], delivery["lease"])
                .replace('"', "")
        }
        _ => format!("lost {}", response["lost"].as_array().map_or(0, Vec::len)),
    }
}
