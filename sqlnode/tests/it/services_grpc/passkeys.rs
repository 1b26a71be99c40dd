//! Passkey (WebAuthn) tests, using a software authenticator with hand-written CBOR.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING as P256, EcdsaKeyPair, Ed25519KeyPair, KeyPair};
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair, RsaPublicKeyComponents};
use rockpool_proto::meta::v1::{self as wire, passkeys_client::PasskeysClient};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tonic::Code;

use super::support::{Cluster, Login, Node, PASSKEY_ORIGIN, PASSWORD, TestDevice, with_bearer_token};

enum Authenticator {
    Es256(EcdsaKeyPair),
    EdDsa(Ed25519KeyPair),
    Rs256(RsaKeyPair),
}

/// The client data and authenticator data that a WebAuthn signature covers.
struct Ceremony {
    client: Value,
    site: &'static str,
    flags: u8,
    counter: u32,
}

impl Ceremony {
    fn new(kind: &str, challenge: &[u8], flags: u8) -> Self {
        let client = json!({ "type": kind, "challenge": URL_SAFE_NO_PAD.encode(challenge), "origin": PASSKEY_ORIGIN });
        Self { client, site: "pools.example.org", flags, counter: 0 }
    }

    fn authenticator_data(&self) -> Vec<u8> {
        [&Sha256::digest(self.site)[..], &[self.flags], &self.counter.to_be_bytes()].concat()
    }
}

impl Authenticator {
    fn one_per_algorithm() -> [Self; 3] {
        let document = EcdsaKeyPair::generate_pkcs8(&P256, &SystemRandom::new()).unwrap();
        [
            Self::Es256(EcdsaKeyPair::from_pkcs8(&P256, document.as_ref(), &SystemRandom::new()).unwrap()),
            Self::EdDsa(Ed25519KeyPair::from_seed_unchecked(&[9; 32]).unwrap()),
            // A fixed key, because `ring` cannot generate RSA keys.
            Self::Rs256(RsaKeyPair::from_pkcs8(include_bytes!("../../data/test-passkey-rs256.der")).unwrap()),
        ]
    }

    fn cose_key(&self) -> Vec<u8> {
        match self {
            Self::Es256(key) => {
                let (x, y) = key.public_key().as_ref()[1..].split_at(32);
                [b"\xa5\x01\x02\x03\x26\x20\x01\x21\x58\x20", x, b"\x22\x58\x20", y].concat()
            }
            Self::EdDsa(key) => [b"\xa4\x01\x01\x03\x27\x20\x06\x21\x58\x20", key.public_key().as_ref()].concat(),
            Self::Rs256(key) => {
                let RsaPublicKeyComponents::<Vec<u8>> { n, e } = key.public().into();
                [&b"\xa4\x01\x03\x03\x39\x01\x00\x20\x59\x01\x00"[..], &n, b"\x21\x43", &e].concat()
            }
        }
    }

    fn id(&self) -> Vec<u8> {
        Sha256::digest(self.cose_key()).to_vec()
    }

    /// Builds a registration request, with `cut` bytes removed from the end of the authenticator data.
    async fn registration_request(&self, node: &Node, cut: usize) -> wire::RegisterPasskeyRequest {
        let options = PasskeysClient::new(node.channel.clone()).options(wire::PasskeyOptionsRequest {}).await;
        let challenge = options.unwrap().into_inner().challenge;
        let ceremony = Ceremony::new("webauthn.create", &challenge, 0x45);
        let mut data = [ceremony.authenticator_data(), vec![0; 16], vec![0, 32], self.id(), self.cose_key()].concat();
        data.truncate(data.len() - cut);
        let length = (data.len() as u16).to_be_bytes();
        let attestation = [&b"\xa3\x63fmt\x64none\x67attStmt\xa0\x68authData\x59"[..], &length, &data];
        wire::RegisterPasskeyRequest {
            password: PASSWORD.into(),
            name: "key ring".into(),
            challenge,
            client_data_json: ceremony.client.to_string().into(),
            attestation_object: attestation.concat().into(),
        }
    }

    async fn login_request(&self, node: &Node, owner: &Login, change: fn(&mut Ceremony)) -> wire::PasskeyLoginRequest {
        let device = TestDevice::new("tab").signed_claim(node).await;
        let mut ceremony = Ceremony::new("webauthn.get", &[&device.challenge[..], &device.signing_key].concat(), 0x05);
        change(&mut ceremony);
        let signed = [ceremony.authenticator_data(), Sha256::digest(ceremony.client.to_string()).to_vec()].concat();
        let signature = match self {
            Self::Es256(key) => key.sign(&SystemRandom::new(), &signed).unwrap().as_ref().to_vec(),
            Self::EdDsa(key) => key.sign(&signed).as_ref().to_vec(),
            Self::Rs256(key) => {
                let mut signature = vec![0; key.public().modulus_len()];
                key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), &signed, &mut signature).unwrap();
                signature
            }
        };
        wire::PasskeyLoginRequest {
            device: Some(device),
            credential_id: self.id().into(),
            client_data_json: ceremony.client.to_string().into(),
            authenticator_data: ceremony.authenticator_data().into(),
            signature: signature.into(),
            user_handle: owner.account.account_id.clone(),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn passkey_login_checks_challenge_origin_counter_and_removal() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let passkeys = || PasskeysClient::new(node.channel.clone());
    let refused = async |request: wire::PasskeyLoginRequest, why: &str| {
        let status = passkeys().login(request).await.unwrap_err();
        assert!(status.code() == Code::Unauthenticated && status.message().contains(why), "{why}: {status}");
    };
    for key in Authenticator::one_per_algorithm() {
        passkeys().register(ann.authorized(key.registration_request(&node, 0).await)).await.unwrap();
        let good = key.login_request(&node, &ann, |_| {}).await;
        let thief = Some(TestDevice::new("thief").signed_claim(&node).await);
        refused(wire::PasskeyLoginRequest { device: thief, ..good.clone() }, "another question").await;
        let signature = key.login_request(&node, &ann, |_| {}).await.signature;
        refused(wire::PasskeyLoginRequest { signature, ..good.clone() }, "signature").await;
        let tokens = passkeys().login(good.clone()).await.unwrap().into_inner().tokens.unwrap();
        let listed =
            passkeys().list(with_bearer_token(&tokens.access_token, wire::ListPasskeysRequest {})).await.unwrap();
        assert!(matches!(&listed.get_ref().passkeys[..], [it] if it.credential_id == key.id() && it.used_at_us > 0));
        refused(good, "another question").await;

        refused(key.login_request(&node, &bob, |_| {}).await, "not known").await;
        refused(key.login_request(&node, &ann, |it| it.client["origin"] = json!("https://example.net")).await, "site")
            .await;
        refused(key.login_request(&node, &ann, |it| it.client["crossOrigin"] = json!(true)).await, "site").await;
        refused(key.login_request(&node, &ann, |it| it.client["type"] = json!("webauthn.create")).await, "question")
            .await;
        refused(key.login_request(&node, &ann, |it| it.site = "example.net").await, "site").await;
        refused(key.login_request(&node, &ann, |it| it.flags = 0x01).await, "verified").await;
        passkeys().login(key.login_request(&node, &ann, |it| it.counter = 5).await).await.unwrap();
        refused(key.login_request(&node, &ann, |it| it.counter = 5).await, "cloned").await;

        let remove = wire::RemovePasskeyRequest { credential_id: key.id().into() };
        assert_eq!(passkeys().remove(bob.authorized(remove.clone())).await.unwrap_err().code(), Code::NotFound);
        passkeys().remove(ann.authorized(remove)).await.unwrap();
        refused(key.login_request(&node, &ann, |it| it.counter = 6).await, "not known").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn passkey_registration_requires_password_and_complete_unique_credential() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let (ann, bob) = (node.sign_up("ann").await, node.sign_up("bob").await);
    let register = async |who: &Login, request: wire::RegisterPasskeyRequest| {
        PasskeysClient::new(node.channel.clone())
            .register(who.authorized(request))
            .await
            .map(drop)
            .map_err(|it| it.code())
    };
    let [key, ..] = Authenticator::one_per_algorithm();
    for cut in [1, 77, 90, 110, 120, 130, 164] {
        assert_eq!(register(&ann, key.registration_request(&node, cut).await).await, Err(Code::InvalidArgument));
    }
    let good = key.registration_request(&node, 0).await;
    let guessed = wire::RegisterPasskeyRequest { password: "not the password".into(), ..good.clone() };
    assert_eq!(register(&ann, guessed).await, Err(Code::PermissionDenied));
    assert_eq!(register(&ann, good).await, Ok(()));
    assert_eq!(register(&bob, key.registration_request(&node, 0).await).await, Err(Code::AlreadyExists));
}

#[tokio::test(flavor = "multi_thread")]
async fn passkeys_end_with_their_device_and_with_the_password() {
    let (_cluster, node) = Cluster::with_single_node().await;
    let laptop = node.sign_up("ann").await;
    let phone = node.login("ann", PASSWORD, &TestDevice::new("phone")).await.unwrap();
    let passkeys = || PasskeysClient::new(node.channel.clone());
    let [of_laptop, of_phone, _] = Authenticator::one_per_algorithm();
    for (device, key) in [(&laptop, &of_laptop), (&phone, &of_phone)] {
        passkeys().register(device.authorized(key.registration_request(&node, 0).await)).await.unwrap();
    }
    let works =
        async |key: &Authenticator| passkeys().login(key.login_request(&node, &laptop, |_| {}).await).await.is_ok();
    let revoke = wire::RevokeDeviceRequest { device_id: phone.device.device_id.clone() };
    node.devices().revoke(laptop.authorized(revoke)).await.unwrap();
    assert!(!works(&of_phone).await);
    for (new_password, keeps_passkeys) in [(PASSWORD, true), ("another password", false)] {
        let (password, new_password) = (PASSWORD.into(), new_password.into());
        let change = wire::ChangePasswordRequest { password, new_password, end_other_sessions: false };
        node.accounts().change_password(laptop.authorized(change)).await.unwrap();
        assert_eq!(works(&of_laptop).await, keeps_passkeys);
    }
}
