//! `qwer-q cert`: creates a private CA and signs certificates with it. This is optional: `serve`
//! also accepts files from cert-manager or Let's Encrypt.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use qwerq_proto::duration;
use qwerq_tls::{Identity, server_name};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, date_time_ymd,
};

use crate::failure::Failure;
use crate::output::Output;

/// Text that `--help` prints after the flags.
pub(super) const EXAMPLES: &str = "The first run creates a CA (ca.pem and ca.key), which later \
    runs reuse. Distribute ca.pem to clients, and keep ca.key secret.
Each certificate is also valid for localhost. To renew one, run the command again: a running \
    broker reloads the files.

Examples:
  qwer-q cert --host broker.internal
  qwer-q cert --host broker.internal,10.0.0.5 --out certs
  qwer-q serve --tls-cert broker.internal.pem --tls-key broker.internal.key
  qwer-q queue list -b qwerqs://broker.internal --tls-ca ca.pem";

/// The subject of every CA that this command creates, and so the issuer of its certificates.
const CA_NAME: &str = "QWER-Q private authority";

/// Loopback names added to every certificate, so that the CLI works on the broker's host.
const LOOPBACK_HOSTS: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// How long the CA is valid. Replacing it means distributing the new one to all clients.
const CA_VALIDITY: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// Certificates are backdated by this much, to tolerate clock skew.
const CLOCK_SKEW: Duration = Duration::from_secs(60 * 60);

#[derive(Debug, Args)]
pub(crate) struct CertArgs {
    /// Host names and IP addresses that clients and other nodes use to reach the broker
    #[arg(long, value_name = "HOST[,HOST...]", required = true, value_delimiter = ',', value_parser = host)]
    host: Vec<String>,
    /// Directory for the files, created if it does not exist
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
    /// How long the certificate is valid; Apple's systems refuse more than 825 days
    #[arg(long, value_name = "DURATION", default_value = "825d", value_parser = validity)]
    valid: Duration,
}

pub(crate) fn run(args: CertArgs) -> Result<(), Failure> {
    // On case-insensitive file systems, `CA.pem` is the same file as `ca.pem`.
    if args.host[0].eq_ignore_ascii_case("ca") {
        let failure = Failure::usage(
            "the output files are named after the first host, but ca.pem and ca.key are reserved \
             for the CA",
        );
        return Err(failure.next_step("put another name first, such as --host localhost,ca"));
    }

    let refused = |error: io::Error| {
        Failure::failed(format!("cannot write to {}: {error}", args.out.display()))
    };
    fs::create_dir_all(&args.out).map_err(refused)?;
    let mut output = Output::stdout();
    let authority = authority(&args.out, &mut output)?;

    let name = args.host[0].replace(['*', ':', '/'], "_");
    let certificate = args.out.join(format!("{name}.pem"));
    let key = args.out.join(format!("{name}.key"));
    let mut hosts = args.host.clone();
    hosts.extend(
        LOOPBACK_HOSTS
            .iter()
            .filter(|loopback| !args.host.iter().any(|host| host == *loopback))
            .map(|loopback| (*loopback).to_owned()),
    );
    let mut params = CertificateParams::new(hosts).map_err(|error| generation_failure(&error))?;
    params.distinguished_name = named(&args.host[0]);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];

    // Cluster nodes also present the certificate as clients when they connect to each other.
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    valid_for(&mut params, args.valid);
    let pair = new_pair()?;
    let signed = params.signed_by(&pair, &authority).map_err(|error| generation_failure(&error))?;

    // Write the key first. A broker that reads the files in between sees that they do not match,
    // and retries.
    for (path, pem, is_secret) in
        [(&key, pair.serialize_pem(), true), (&certificate, signed.pem(), false)]
    {
        replace(path, &pem, is_secret).map_err(refused)?;
        output.line(format!("wrote {}", path.display()))?;
    }
    output.flush()
}

/// Loads the CA from `folder`, or creates it there.
fn authority(folder: &Path, output: &mut Output) -> Result<Issuer<'static, KeyPair>, Failure> {
    let certificate = folder.join("ca.pem");
    let key = folder.join("ca.key");
    let mut params = CertificateParams::default();
    params.distinguished_name = named(CA_NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    if certificate.exists() || key.exists() {
        let other = |why: String| {
            Failure::failed(format!("the CA in {} cannot sign: {why}", folder.display())).next_step(
                "choose another directory with --out, or sign with the tool that created the \
                     CA",
            )
        };
        let identity =
            Identity::read(&certificate, &key).map_err(|error| other(error.to_string()))?;
        if identity.facts.as_ref().is_none_or(|facts| facts.subject.as_deref() != Some(CA_NAME)) {
            return Err(other(format!("`qwer-q cert` did not create {}", certificate.display())));
        }

        if let Some(lapse) = identity.lapse() {
            return Err(other(format!("it {lapse}")));
        }
        let pair = KeyPair::try_from(identity.key())
            .map_err(|error| other(format!("{}: {error}", key.display())))?;
        return Ok(Issuer::new(params, pair));
    }

    valid_for(&mut params, CA_VALIDITY);
    let pair = new_pair()?;
    let signed = params.self_signed(&pair).map_err(|error| generation_failure(&error))?;
    for (path, pem, is_secret) in
        [(&key, pair.serialize_pem(), true), (&certificate, signed.pem(), false)]
    {
        let written = replace(path, &pem, is_secret);
        written.map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", path.display()))
        })?;
        output.line(format!("wrote {}", path.display()))?;
    }
    Ok(Issuer::new(params, pair))
}

fn new_pair() -> Result<KeyPair, Failure> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(|error| generation_failure(&error))
}

fn generation_failure(error: &rcgen::Error) -> Failure {
    Failure::failed(format!("cannot create a certificate: {error}"))
}

fn named(name: &str) -> DistinguishedName {
    let mut distinguished = DistinguishedName::new();
    distinguished.push(DnType::CommonName, name);
    distinguished
}

fn valid_for(params: &mut CertificateParams, validity: Duration) {
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let now = date_time_ymd(1970, 1, 1) + since_1970;
    params.not_before = now - CLOCK_SKEW;
    params.not_after = now + validity;
}

/// Replaces a file atomically. A secret file is readable only by its owner.
fn replace(path: &Path, text: &str, is_secret: bool) -> io::Result<()> {
    let folder =
        path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let new = tempfile::Builder::new().make_in(folder, |path| {
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(if is_secret { 0o600 } else { 0o644 })
            .open(path)
    })?;
    new.as_file().write_all(text.as_bytes())?;
    new.as_file().sync_all()?;
    new.persist(path)?;
    Ok(())
}

/// A value parser for a host name, a wildcard name or an IP address.
fn host(text: &str) -> Result<String, String> {
    let text = text.trim();
    let bare = text.strip_prefix("*.").unwrap_or(text);
    let is_address = bare.parse::<IpAddr>().is_ok();
    let is_name =
        !bare.contains([':', '[', ']', '/', '%']) && server_name(&format!("{bare}:0")).is_ok();
    if !is_address && !is_name {
        return Err(format!(
            "'{text}' is not a host; write a name or an address without a port, such as \
             broker.internal"
        ));
    }

    if let Some(without) = text.strip_suffix('.') {
        return Err(format!(
            "clients refuse a certificate whose name ends in a dot; write {without}"
        ));
    }

    if bare != text && (is_address || !bare.contains('.')) {
        return Err("clients accept `*.` only before a name of two or more parts, such as \
            *.brokers.internal; or list each host"
            .to_owned());
    }
    Ok(text.to_owned())
}

fn validity(text: &str) -> Result<Duration, String> {
    /// Later years have five digits, which certificates cannot represent.
    const LONGEST: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);
    match duration::parse(text)? {
        Duration::ZERO => Err("it must be longer than 0".to_owned()),
        longer if longer > LONGEST => {
            Err("a certificate is valid for 100 years at most".to_owned())
        }
        validity => Ok(validity),
    }
}
