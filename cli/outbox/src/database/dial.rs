//! Resolves a server's host name, and opens a socket to it.

use std::net::SocketAddr;

use tokio::net::{TcpStream, UnixStream, lookup_host};

use super::url::Server;
use super::{Problem, Socket};

impl Server {
    /// Returns one server for each address of the host, in the resolver's order.
    pub(super) async fn resolve(&self) -> Result<Vec<Server>, Problem> {
        if self.is_socket() || self.address.is_some() {
            return Ok(vec![self.clone()]);
        }

        let found = lookup_host((self.host.as_str(), self.port)).await;
        let addresses = found.map_err(|error| Problem::unreachable(&error))?;
        let server = |address: SocketAddr| {
            let text = match address {
                SocketAddr::V6(v6) if v6.scope_id() != 0 => {
                    format!("{}%{}", v6.ip(), v6.scope_id())
                }
                _ => address.ip().to_string(),
            };
            Server { address: Some(text), ..self.clone() }
        };
        Ok(addresses.map(server).collect())
    }

    pub(super) async fn dial(&self) -> Result<Box<dyn Socket>, Problem> {
        if self.is_socket() {
            let socket = UnixStream::connect(format!("{}/.s.PGSQL.{}", self.host, self.port)).await;
            return Ok(Box::new(socket.map_err(|error| Problem::unreachable(&error))?));
        }

        let socket = TcpStream::connect((self.address.as_deref().unwrap_or(&self.host), self.port))
            .await
            .map_err(|error| Problem::unreachable(&error))?;
        socket.set_nodelay(true).map_err(|error| Problem::unreachable(&error))?;
        Ok(Box::new(socket))
    }
}
