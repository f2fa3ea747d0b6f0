//! What a client finds at the address of a broker that is offline.

use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

use socket2::{Domain, Socket, Type};

#[test]
fn nobody_listens_on_the_port_and_nobody_else_can_have_it() {
    let case = Path::new(env!("CARGO_TARGET_TMPDIR")).join("offline.json");
    std::fs::write(&case, r#"{"about": "", "broker": [{"offline": {"until": "back"}}, {"tell": "listening"}], "client": []}"#).unwrap();
    let mut program = Command::new(env!("CARGO_BIN_EXE_qwerq-suite"))
        .arg(&case)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut words = BufReader::new(program.stdout.take().unwrap()).lines();
    let address: SocketAddr = words.next().unwrap().unwrap().parse().unwrap();

    assert_eq!(TcpStream::connect(address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
    let other = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    assert_eq!(other.bind(&address.into()).unwrap_err().kind(), ErrorKind::AddrInUse);

    writeln!(program.stdin.as_ref().unwrap(), "back").unwrap();
    assert_eq!(words.next().unwrap().unwrap(), "listening");
    TcpStream::connect(address).unwrap();
    program.kill().unwrap();
    program.wait().unwrap();
}
