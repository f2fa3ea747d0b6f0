//! In-memory handshake tests: which certificates are trusted, how rejections are explained, and
//! which files are accepted.

#![expect(clippy::unwrap_used, reason = "tests panic when something is not as expected")]

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use qwerq_tls::{CertificateRefused, Identity, Trust, explained, server_name};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType,
    date_time_ymd,
};
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};
use tempfile::TempDir;

/// A temporary directory with a CA and the certificates that it has signed.
struct Certificates {
    folder: TempDir,
    authority: CertifiedIssuer<'static, KeyPair>,
}

impl Certificates {
    fn new() -> Certificates {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "The Authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let certificates = Certificates { folder: tempfile::tempdir().unwrap(), authority };
        certificates.write("ca.pem", certificates.authority.pem().as_bytes());
        certificates
    }

    fn write(&self, name: &str, bytes: &[u8]) -> PathBuf {
        let path = self.folder.path().join(name);
        fs::write(&path, bytes).unwrap();
        path
    }

    fn ca(&self) -> PathBuf {
        self.folder.path().join("ca.pem")
    }

    /// Returns a server for `broker.test` whose certificate is valid between two years. One file
    /// holds the CA, the certificate and the key, in that order.
    fn server(&self, years: [i32; 2]) -> Arc<ServerConfig> {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(["broker.test".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, "The Broker");
        params.not_before = date_time_ymd(years[0], 1, 1);
        params.not_after = date_time_ymd(years[1], 2, 3);
        let signed = params.signed_by(&key, &self.authority).unwrap();
        let path = self.write(
            "both.pem",
            format!("{}{}{}", self.authority.pem(), signed.pem(), key.serialize_pem()).as_bytes(),
        );
        Identity::read(&path, &path).unwrap().server(false).unwrap()
    }
}

/// Runs a handshake until it completes or either side fails.
fn handshake(client: Arc<ClientConfig>, server: Arc<ServerConfig>, name: &str) -> io::Result<()> {
    let mut client =
        Connection::from(ClientConnection::new(client, server_name(name).unwrap()).unwrap());
    let mut server = Connection::from(ServerConnection::new(server).unwrap());
    while client.is_handshaking() || server.is_handshaking() {
        carry(&mut client, &mut server)?;
        carry(&mut server, &mut client)?;
    }
    Ok(())
}

fn carry(from: &mut Connection, to: &mut Connection) -> io::Result<()> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes)?;
    }
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        to.read_tls(&mut rest)?;
        to.process_new_packets()
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    }
    Ok(())
}

fn refused(client: Arc<ClientConfig>, server: Arc<ServerConfig>, name: &str) -> CertificateRefused {
    let error = explained(handshake(client, server, name).expect_err("it is not trusted"));
    error
        .get_ref()
        .and_then(|cause| cause.downcast_ref::<CertificateRefused>())
        .unwrap_or_else(|| panic!("{error}"))
        .clone()
}

#[test]
fn certificate_needs_a_trusted_ca_a_matching_name_and_valid_dates() {
    let own = Certificates::new();
    let other = Certificates::new();
    let trust = |certificates: &Certificates| {
        Trust::file(&certificates.ca()).unwrap().client(None).unwrap()
    };
    handshake(trust(&own), own.server([2020, 2120]), "broker.test").unwrap();
    let subject = "the certificate that broker.test shows (The Broker)";
    for (client, years, name, said, reason) in [
        (&own, [2020, 2021], "broker.test", subject, "has expired on 2021-02-03"),
        (&own, [2110, 2120], "broker.test", subject, "is not valid yet; it begins on 2110-01-01"),
        (
            &other,
            [2020, 2120],
            "broker.test",
            subject,
            "is signed by The Authority, which is not trusted here",
        ),
        (
            &own,
            [2020, 2120],
            "elsewhere.test",
            "the certificate that elsewhere.test shows (The Broker)",
            "is for broker.test, not for elsewhere.test",
        ),
    ] {
        let refused = refused(trust(client), own.server(years), name);
        assert_eq!((refused.subject.as_str(), refused.reason.as_str()), (said, reason));
        assert!(!refused.remedy.is_empty());
    }
}

#[test]
fn self_signed_certificate_is_trusted_when_used_as_the_ca_file() {
    let folder = tempfile::tempdir().unwrap();
    let key = KeyPair::generate().unwrap();
    // Like the output of `openssl req -x509`: a CA certificate that is also used by the server.
    let mut params = CertificateParams::new(["broker.test".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let path = folder.path().join("both.pem");
    fs::write(&path, format!("{}{}", params.self_signed(&key).unwrap().pem(), key.serialize_pem()))
        .unwrap();
    let server = || Identity::read(&path, &path).unwrap().server(false).unwrap();
    let client = || Trust::file(&path).unwrap().client(None).unwrap();
    handshake(client(), server(), "broker.test").unwrap();
    assert!(
        refused(client(), server(), "elsewhere.test").reason.ends_with("not for elsewhere.test")
    );
}

#[test]
fn own_certificate_loads_outside_its_validity_period() {
    let certificates = Certificates::new();
    let trust = Trust::file(&certificates.ca()).unwrap();
    for (years, lapse) in [
        ([2020, 2120], None),
        ([2110, 2120], Some("is not valid yet; it begins on 2110-01-01")),
        ([2020, 2021], Some("has expired on 2021-02-03")),
    ] {
        certificates.server(years);
        let path = certificates.folder.path().join("both.pem");
        let identity = Identity::read(&path, &path).unwrap();
        assert_eq!(identity.lapse().map(|lapse| lapse.to_string()).as_deref(), lapse);
        trust.check_own(&identity).unwrap();
    }
}

#[test]
fn pem_loads_as_editors_save_it_and_wrong_files_are_explained() {
    let certificates = Certificates::new();
    let pem = certificates.authority.pem();
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    for saved in [
        format!("\u{feff}{pem}").into_bytes(),
        pem.replace('\n', "\r\n").into_bytes(),
        format!("\u{feff}# One\n{pem}\n\u{feff}{pem}").into_bytes(),
        format!("# {}\n{pem}", pem.replace('\n', "\n# ")).into_bytes(),
        format!("Die Behörde:\nsubject=CN = BACK-END CA\n\n{pem}\n").into_bytes(),
    ] {
        let path = certificates.write("saved.pem", &saved);
        let client = Trust::file(&path).unwrap().client(None).unwrap();
        handshake(client, certificates.server([2020, 2120]), "broker.test").unwrap();
    }

    let key = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
    for (name, bytes, why) in [
        ("ca.der", &certificates.authority.der()[..], "convert DER or PKCS #12"),
        ("both.pfx", b"\x30\x82\x00\x03\x02\x01\x03", "openssl pkcs12"),
        ("key.pem", key.serialize_pem().as_bytes(), "were the two files swapped?"),
        ("empty.pem", b"", "has no certificate"),
        ("cut.pem", format!("{pem}\n{}", &pem[..200]).as_bytes(), "is damaged"),
        ("headless.pem", format!("{pem}{}", &pem[28..]).as_bytes(), "is damaged"),
        ("dashless.pem", format!("{}{pem}", &pem[1..]).as_bytes(), "is damaged"),
        ("endless.pem", format!("{}\n{pem}", &pem[..93]).as_bytes(), "is damaged"),
        ("escaped.pem", pem.replace('\n', "\\n").as_bytes(), "is damaged"),
        ("short.pem", [&pem, &pem[..93], &pem[158..]].concat().as_bytes(), "is damaged"),
        (
            "mislabelled.pem",
            format!("{pem}{}", key.serialize_pem().replace("PRIVATE KEY", "CERTIFICATE"))
                .as_bytes(),
            "its certificate 2 is damaged",
        ),
        ("utf16.pem", &utf16(&format!("\u{feff}{pem}")), "save UTF-16 as UTF-8"),
        ("appended.pem", &[pem.as_bytes(), &utf16(&pem)].concat(), "save UTF-16 as UTF-8"),
        (
            "disabled.pem",
            format!("# {}", pem.replace('\n', "\n# ")).as_bytes(),
            "has no certificate",
        ),
        (
            "request.pem",
            pem.replace("CERTIFICATE", "CERTIFICATE REQUEST").as_bytes(),
            "a certificate signing request",
        ),
        (
            "trusted.pem",
            (pem.replace("CERTIFICATE", "TRUSTED CERTIFICATE") + &pem).as_bytes(),
            "openssl x509 -in",
        ),
        ("bundle.p7b", pem.replace("CERTIFICATE", "PKCS7").as_bytes(), "openssl pkcs7"),
        ("secret.pem", b"LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0t", "has no certificate"),
        ("bare.pem", &pem.as_bytes()[28..93], "has no certificate (-----BEGIN"),
    ] {
        let path = certificates.write(name, bytes);
        let error = Trust::file(&path).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

/// Returns the parameters of a certificate for `broker.test`, or of an intermediate CA, that is
/// valid until the given year.
fn params(name: &str, until: i32) -> CertificateParams {
    let mut params = CertificateParams::new(["broker.test".to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = date_time_ymd(until, 2, 3);
    if name == "Between" {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    params
}

impl Certificates {
    fn identity(&self, text: &str) -> Identity {
        let path = self.write("all.pem", text.as_bytes());
        Identity::read(&path, &path).unwrap_or_else(|error| panic!("{error}: {text}"))
    }

    fn client(&self) -> Arc<ClientConfig> {
        Trust::file(&self.ca()).unwrap().client(None).unwrap()
    }
}

#[test]
fn chain_and_key_load_despite_whitespace_and_other_blocks() {
    let certificates = Certificates::new();
    let between = CertifiedIssuer::signed_by(
        params("Between", 2120),
        KeyPair::generate().unwrap(),
        &certificates.authority,
    )
    .unwrap();
    let [key, old_key] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let old = params("The Broker", 2021).signed_by(&old_key, &between).unwrap().pem()
        + &old_key.serialize_pem();
    let all = params("The Broker", 2120).signed_by(&key, &between).unwrap().pem()
        + &between.pem()
        + &key.serialize_pem();
    for text in [
        all.replace("-----\n-----", "----------"),
        all.replace('\n', "\r\r\n"),
        all.replace('\n', " "),
        all.replace('\n', ""),
        all.replace('\n', "\r"),
        format!("tls.crt: |\n  {}", all.replace('\n', "\t\n  ")),
        format!(
            "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n\
             AAAA\n-----END RSA PRIVATE KEY-----\n{all}"
        ),
        format!(
            "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n{all}"
        ),
        format!("{old}{all}"),
    ] {
        let server = certificates.identity(&text).server(false).unwrap();
        handshake(certificates.client(), server, "broker.test")
            .unwrap_or_else(|error| panic!("{error}: {text}"));
    }
}

#[test]
fn a_refusal_names_what_is_wrong_with_the_chain_or_the_names() {
    let certificates = Certificates::new();
    let key = KeyPair::generate().unwrap();
    let root = &certificates.authority;
    let below = |between: CertificateParams| {
        let between =
            CertifiedIssuer::signed_by(between, KeyPair::generate().unwrap(), root).unwrap();
        (params("The Broker", 2120).signed_by(&key, &between).unwrap().pem(), between.pem())
    };
    let named = |names: Vec<SanType>| {
        let mut params = params("broker.test", 2120);
        params.subject_alt_names = names;
        params.signed_by(&key, root).unwrap().pem()
    };
    let expired = below(params("Between", 2021));
    let no_authority = below(params("No Authority", 2120));
    for (chain, name, said) in [
        (
            expired.0 + &expired.1,
            "broker.test",
            "depends on an intermediate certificate (Between) that has expired on 2021-02-03",
        ),
        (no_authority.0 + &no_authority.1, "broker.test", "basicConstraints = CA:TRUE"),
        (
            below(params("Between", 2120)).0,
            "broker.test",
            "If that is an intermediate CA, append it",
        ),
        (named(Vec::new()), "broker.test", "its common name (CN) does not count"),
        (
            named(vec![SanType::DnsName("127.0.0.1".try_into().unwrap())]),
            "127.0.0.1",
            "has 127.0.0.1 as a DNS name",
        ),
        (params("Between", 2120).self_signed(&key).unwrap().pem(), "broker.test", "is self-signed"),
    ] {
        let server = certificates.identity(&(chain + &key.serialize_pem())).server(false).unwrap();
        let refused = refused(certificates.client(), server, name).to_string();
        assert!(refused.contains(said), "{refused}");
    }
}

#[test]
fn a_chain_expires_with_the_first_intermediate_that_has_no_replacement() {
    let certificates = Certificates::new();
    let root = &certificates.authority;
    let [key, between_key, upper_key, other_key] = [(); 4].map(|()| KeyPair::generate().unwrap());
    let authority = |name: &str, [from, until]: [i32; 2]| {
        let mut params = params(name, until);
        params.not_before = date_time_ymd(from, 1, 1);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.use_authority_key_identifier_extension = true;
        params
    };
    let upper_issuer = rcgen::Issuer::new(authority("Upper", [2020, 2120]), &upper_key);
    let between_issuer = rcgen::Issuer::new(authority("Between", [2020, 2120]), &between_key);
    let upper = |years| authority("Upper", years).signed_by(&upper_key, root).unwrap().pem();
    let between =
        |years, key| authority("Between", years).signed_by(key, &upper_issuer).unwrap().pem();
    let upper_as_root = |years| authority("Upper", years).self_signed(&upper_key).unwrap().pem();
    let mut leaf = params("The Broker", 2110);
    leaf.use_authority_key_identifier_extension = true;
    let leaf = leaf.signed_by(&key, &between_issuer).unwrap().pem() + &key.serialize_pem();

    let short = between([2020, 2100], &between_key);
    let long = between([2020, 2120], &between_key);
    let expired = between([2020, 2021], &between_key);
    for (case, others, year) in [
        ("no intermediate", vec![], 2110),
        ("one that outlives the leaf", vec![&long], 2110),
        ("one that ends first", vec![&short], 2100),
        ("an expired one", vec![&expired], 2021),
        ("an expired one before its replacement", vec![&expired, &long], 2110),
        ("an expiring one after its replacement", vec![&long, &short], 2110),
        (
            "a replacement that begins in time",
            vec![&between([2099, 2120], &between_key), &short],
            2110,
        ),
        (
            "a replacement that begins too late",
            vec![&short, &between([2101, 2120], &between_key)],
            2100,
        ),
        ("the same name with another key", vec![&short, &between([2020, 2120], &other_key)], 2100),
        ("the second one ends first", vec![&upper([2020, 2090]), &short], 2090),
        ("an unrelated one", vec![&upper([2020, 2021])], 2110),
        ("an expired root", vec![&long, &upper_as_root([2020, 2021])], 2110),
        (
            "a cross-signed root",
            vec![&long, &upper([2020, 2021]), &upper_as_root([2020, 2120])],
            2110,
        ),
    ] {
        let file = others.into_iter().fold(leaf.clone(), |file, pem: &String| file + pem);
        let expiry = certificates.identity(&file).chain_expiry();
        assert_eq!(expiry, Some(date_time_ymd(year, 2, 3).into()), "{case}");
    }
}

#[test]
fn an_intermediate_with_the_name_of_its_root_counts_for_the_expiry() {
    let certificates = Certificates::new();
    let [key, between_key] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let mut between = params("The Authority", 2021);
    between.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    between.use_authority_key_identifier_extension = true;
    let between =
        CertifiedIssuer::signed_by(between, between_key, &certificates.authority).unwrap();
    let mut leaf = params("The Broker", 2120);
    leaf.use_authority_key_identifier_extension = true;
    let leaf = leaf.signed_by(&key, &between).unwrap().pem() + &key.serialize_pem();

    let identity = certificates.identity(&(leaf + &certificates.authority.pem() + &between.pem()));
    assert_eq!(identity.chain_expiry(), Some(date_time_ymd(2021, 2, 3).into()));
    assert_eq!(
        identity.lapse().unwrap().to_string(),
        "depends on an intermediate certificate (The Authority) that has expired on 2021-02-03"
    );
}

#[test]
fn a_certificate_without_facts_loads_and_is_trusted_as_the_ca_file_until_it_expires() {
    let certificates = Certificates::new();
    let key = KeyPair::generate().unwrap();
    for (until, is_trusted) in [(2120, true), (2021, false)] {
        let mut params = params("Between", until);
        params.not_before = date_time_ymd(1969, 12, 31);
        let pem = params.self_signed(&key).unwrap().pem();
        let identity = certificates.identity(&(key.serialize_pem() + &pem));
        assert_eq!(identity.facts, None);

        let trust = Trust::file(&certificates.write("own.pem", pem.as_bytes())).unwrap();
        let server = identity.server(false).unwrap();
        let result = handshake(trust.client(None).unwrap(), server, "broker.test");
        assert_eq!(result.is_ok(), is_trusted, "{result:?}");
    }
}
