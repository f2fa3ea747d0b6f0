//! Record encryption: RFC 8446 for TLS 1.3, and RFC 5288 (AES-GCM) and RFC 7905 (ChaCha20) for TLS
//! 1.2.

use ring::aead::{self, Aad, LessSafeKey, UnboundKey};
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, KeyBlockShape, MessageDecrypter,
    MessageEncrypter, NONCE_LEN, Nonce, OutboundOpaqueMessage, OutboundPlainMessage,
    PrefixedPayload, Tls12AeadAlgorithm, Tls13AeadAlgorithm, UnsupportedOperationError,
    make_tls12_aad, make_tls13_aad,
};
use rustls::{ConnectionTrafficSecrets, ContentType, Error, ProtocolVersion};

/// The length of the explicit nonce that starts a TLS 1.2 AES-GCM record.
const GCM_SENT_NONCE_BYTES: usize = 8;

/// The maximum plaintext length of a record.
const PLAIN_BYTES_MAX: usize = 16 * 1024;

pub(super) struct Cipher {
    pub(super) algorithm: &'static aead::Algorithm,
    pub(super) is_gcm: bool,
}

impl Cipher {
    fn key(&self, key: &AeadKey) -> LessSafeKey {
        LessSafeKey::new(
            UnboundKey::new(self.algorithm, key.as_ref())
                .expect("rustls derives a key of the requested length"),
        )
    }

    fn sent_nonce_bytes(&self) -> usize {
        if self.is_gcm { GCM_SENT_NONCE_BYTES } else { 0 }
    }

    fn tls12(&self, key: &AeadKey, fixed: &[u8], rest: &[u8]) -> Tls12 {
        let mut iv = [0; NONCE_LEN];
        iv.iter_mut().zip(fixed.iter().chain(rest)).for_each(|(to, from)| *to = *from);
        Tls12 { key: self.key(key), iv: Iv::from(iv), sent_nonce_bytes: self.sent_nonce_bytes() }
    }
}

impl Tls13AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(Tls13 { key: self.key(&key), iv })
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(Tls13 { key: self.key(&key), iv })
    }

    fn key_len(&self) -> usize {
        self.algorithm.key_len()
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: Iv,
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

impl Tls12AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, iv: &[u8], extra: &[u8]) -> Box<dyn MessageEncrypter> {
        Box::new(self.tls12(&key, iv, extra))
    }

    fn decrypter(&self, key: AeadKey, iv: &[u8]) -> Box<dyn MessageDecrypter> {
        Box::new(self.tls12(&key, iv, &[]))
    }

    fn key_block_shape(&self) -> KeyBlockShape {
        let sent = self.sent_nonce_bytes();
        KeyBlockShape {
            enc_key_len: self.algorithm.key_len(),
            fixed_iv_len: NONCE_LEN - sent,
            explicit_nonce_len: sent,
        }
    }

    fn extract_keys(
        &self,
        _: AeadKey,
        _: &[u8],
        _: &[u8],
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Err(UnsupportedOperationError)
    }
}

/// One direction of a TLS 1.3 connection. Each record has a unique `seq`, so no nonce is reused.
struct Tls13 {
    key: LessSafeKey,
    iv: Iv,
}

impl MessageEncrypter for Tls13 {
    fn encrypt(
        &mut self,
        message: OutboundPlainMessage<'_>,
        seq: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let bytes = self.encrypted_payload_len(message.payload.len());
        let mut record = PrefixedPayload::with_capacity(bytes);
        record.extend_from_chunks(&message.payload);
        record.extend_from_slice(&[u8::from(message.typ)]);
        let nonce = aead::Nonce::assume_unique_for_key(Nonce::new(&self.iv, seq).0);
        self.key
            .seal_in_place_append_tag(nonce, Aad::from(make_tls13_aad(bytes)), &mut record)
            .map_err(|_| Error::EncryptError)?;
        Ok(OutboundOpaqueMessage::new(
            ContentType::ApplicationData,
            ProtocolVersion::TLSv1_2,
            record,
        ))
    }

    fn encrypted_payload_len(&self, plain_bytes: usize) -> usize {
        plain_bytes + 1 + self.key.algorithm().tag_len()
    }
}

impl MessageDecrypter for Tls13 {
    fn decrypt<'a>(
        &mut self,
        mut message: InboundOpaqueMessage<'a>,
        seq: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let nonce = aead::Nonce::assume_unique_for_key(Nonce::new(&self.iv, seq).0);
        let header = Aad::from(make_tls13_aad(message.payload.len()));
        let plain_bytes = self
            .key
            .open_in_place(nonce, header, &mut message.payload)
            .map_err(|_| Error::DecryptError)?
            .len();
        message.payload.truncate(plain_bytes);
        message.into_tls13_unpadded_message()
    }
}

/// One direction of a TLS 1.2 connection.
struct Tls12 {
    key: LessSafeKey,
    iv: Iv,
    sent_nonce_bytes: usize,
}

impl MessageEncrypter for Tls12 {
    fn encrypt(
        &mut self,
        message: OutboundPlainMessage<'_>,
        seq: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let nonce = Nonce::new(&self.iv, seq).0;
        let plain_bytes = message.payload.len();
        let mut record = PrefixedPayload::with_capacity(self.encrypted_payload_len(plain_bytes));
        record.extend_from_slice(&nonce[NONCE_LEN - self.sent_nonce_bytes..]);
        record.extend_from_chunks(&message.payload);
        let header = Aad::from(make_tls12_aad(seq, message.typ, message.version, plain_bytes));
        let plain = &mut record.as_mut()[self.sent_nonce_bytes..];
        let tag = self.key.seal_in_place_separate_tag(
            aead::Nonce::assume_unique_for_key(nonce),
            header,
            plain,
        );
        record.extend_from_slice(tag.map_err(|_| Error::EncryptError)?.as_ref());
        Ok(OutboundOpaqueMessage::new(message.typ, message.version, record))
    }

    fn encrypted_payload_len(&self, plain_bytes: usize) -> usize {
        self.sent_nonce_bytes + plain_bytes + self.key.algorithm().tag_len()
    }
}

impl MessageDecrypter for Tls12 {
    fn decrypt<'a>(
        &mut self,
        mut message: InboundOpaqueMessage<'a>,
        seq: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let sent = self.sent_nonce_bytes;
        let plain_bytes = message
            .payload
            .len()
            .checked_sub(sent + self.key.algorithm().tag_len())
            .ok_or(Error::DecryptError)?;

        // `seq` affects only the last 8 bytes, which AES-GCM replaces with the explicit nonce.
        let mut nonce = Nonce::new(&self.iv, seq).0;
        nonce[NONCE_LEN - sent..].copy_from_slice(&message.payload[..sent]);
        let header = Aad::from(make_tls12_aad(seq, message.typ, message.version, plain_bytes));
        let opened = self.key.open_within(
            aead::Nonce::assume_unique_for_key(nonce),
            header,
            &mut message.payload,
            sent..,
        );
        opened.map_err(|_| Error::DecryptError)?;
        if plain_bytes > PLAIN_BYTES_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }
        message.payload.truncate(plain_bytes);
        Ok(message.into_plain_message())
    }
}
