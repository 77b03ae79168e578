use std::num::NonZeroU32;

use ring::pbkdf2;

use super::*;

const ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).unwrap();

const PASSWORD: &[u8] = b"pencil";
const CERTIFICATE: &[u8] = b"a hash of thirty-two bytes or so";

fn verifier() -> Verifier {
    Verifier::derive(PASSWORD, BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap(), ITERATIONS)
}

/// Computes the final SCRAM message of a client with this password.
fn last(exchange: &Exchange<'_>, password: &[u8], channel: &[u8], nonce: &str) -> String {
    let mut salted: Key = [0; _];
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, exchange.verifier.iterations, &exchange.verifier.salt, password, &mut salted);
    let client_key = sign(&salted, b"Client Key");
    let unproven = format!("c={},r={nonce}", BASE64_STANDARD.encode(channel));
    let said = format!("{},{},{unproven}", exchange.client_first, exchange.challenge);
    let signature = sign(&hash(&client_key), said.as_bytes());
    let proof: Vec<u8> = client_key.iter().zip(signature).map(|(key, signature)| key ^ signature).collect();
    format!("{unproven},p={}", BASE64_STANDARD.encode(proof))
}

#[test]
fn the_example_of_rfc_7677() {
    let verifier = verifier();
    let first = b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    let exchange = Exchange::begin(&verifier, None, MECHANISM, first, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0").unwrap();
    assert_eq!(exchange.challenge, "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
    let last = b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    assert_eq!(exchange.finish(last).unwrap().as_deref(), Some("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
}

#[test]
fn what_the_client_says_of_the_channel_agrees_with_its_choice_and_with_the_offer() {
    let verifier = verifier();
    let bound = "p=tls-server-end-point";
    for (mechanism, flag, certificate, expected) in [
        (MECHANISM, "n", None, "in"),
        (MECHANISM, "n", Some(CERTIFICATE), "in"),
        (MECHANISM, "y", None, "in"),
        (MECHANISM, "y", Some(CERTIFICATE), "28000"),
        (MECHANISM, bound, None, "08P01"),
        (MECHANISM, bound, Some(CERTIFICATE), "08P01"),
        (MECHANISM, "x", None, "08P01"),
        (MECHANISM, "", None, "08P01"),
        (MECHANISM_PLUS, bound, Some(CERTIFICATE), "in"),
        (MECHANISM_PLUS, bound, None, "08P01"),
        (MECHANISM_PLUS, "p=tls-unique", Some(CERTIFICATE), "08P01"),
        (MECHANISM_PLUS, "n", Some(CERTIFICATE), "08P01"),
        (MECHANISM_PLUS, "y", Some(CERTIFICATE), "08P01"),
        ("SCRAM-SHA-1", "n", None, "08P01"),
        ("", "n", None, "08P01"),
    ] {
        let first = format!("{flag},,n=,r=abc");
        let outcome = Exchange::begin(&verifier, certificate, mechanism, first.as_bytes(), "def").and_then(|exchange| {
            let hash = certificate.filter(|_| mechanism == MECHANISM_PLUS).unwrap_or_default();
            let last = last(&exchange, PASSWORD, &[flag.as_bytes(), b",,", hash].concat(), "abcdef");
            exchange.finish(last.as_bytes())
        });
        let outcome = outcome.map_or_else(|error| error.code, |word| if word.is_some() { "in" } else { "wrong password" });
        assert_eq!(outcome, expected, "{mechanism} {flag} {}", certificate.is_some());
    }
}

#[test]
fn first_messages_that_are_refused() {
    let verifier = verifier();
    for (message, expected) in [
        ("", "08P01"),
        ("n", "08P01"),
        ("n,", "08P01"),
        ("n,,", "08P01"),
        ("n,,n=", "08P01"),
        ("n,,n=,r=", "08P01"),
        ("n,,n=,r=a b", "08P01"),
        ("n,,r=abc,n=", "08P01"),
        ("n,a=somebody,n=,r=abc", "0A000"),
        ("n,,m=new,n=,r=abc", "0A000"),
    ] {
        let refused = Exchange::begin(&verifier, None, MECHANISM, message.as_bytes(), "def").err().map(|error| error.code);
        assert_eq!(refused, Some(expected), "{message:?}");
    }
}

#[test]
fn last_messages_that_are_refused() {
    let verifier = verifier();
    let begin = |flag: &str, mechanism| {
        Exchange::begin(&verifier, Some(CERTIFICATE), mechanism, format!("{flag},,n=,r=abc").as_bytes(), "def").unwrap()
    };
    let answer = |password: &[u8], channel: &[u8], nonce: &str| {
        let exchange = begin("n", MECHANISM);
        let last = last(&exchange, password, channel, nonce);
        exchange.finish(last.as_bytes()).map_err(|error| error.code)
    };
    assert!(answer(PASSWORD, b"n,,", "abcdef").unwrap().is_some());
    assert_eq!(answer(b"pencils", b"n,,", "abcdef"), Ok(None));
    assert_eq!(answer(PASSWORD, b"y,,", "abcdef"), Err("08P01"));
    assert_eq!(answer(PASSWORD, b"n,,", "abc"), Err("08P01"));
    assert_eq!(answer(PASSWORD, b"n,,", "abcdefg"), Err("08P01"));
    for message in
        ["", "c=biws", "c=biws,r=abcdef", "c=biws,r=abcdef,p=", "c=biws,r=abcdef,p=AAAA", "r=abcdef,c=biws,p=AAAA", "c=biws,p=AAAA"]
    {
        assert_eq!(begin("n", MECHANISM).finish(message.as_bytes()).err().map(|error| error.code), Some("08P01"), "{message:?}");
    }
    // A man in the middle has a different certificate.
    let exchange = begin(BINDING_FLAG, MECHANISM_PLUS);
    let last = last(&exchange, PASSWORD, &[BINDING_FLAG.as_bytes(), b",,another hash"].concat(), "abcdef");
    assert_eq!(exchange.finish(last.as_bytes()).err().map(|error| error.code), Some("28000"));
}

#[test]
fn a_verifier_is_as_good_as_its_password() {
    let keys = verifier();
    let [salt, stored, server] = [&keys.salt[..], &keys.stored_key, &keys.server_key].map(|bytes| BASE64_STANDARD.encode(bytes));
    let text = format!("SCRAM-SHA-256$4096:{salt}${stored}:{server}");
    let read = Verifier::of(text.as_bytes()).unwrap();
    assert!(read.stored_key == keys.stored_key && read.server_key == keys.server_key && read.salt == keys.salt);
    for broken in [
        "SCRAM-SHA-256$".to_string(),
        text.replace("4096", "0"),
        text.replace("4096", "many"),
        text.replace(&stored, "AAAA"),
        text.replace(&salt, ""),
        format!("{text}\n"),
    ] {
        assert!(Verifier::of(broken.as_bytes()).is_err(), "{broken}");
    }
    assert!(Verifier::of(b"").is_err());
    assert_eq!(format!("{read:?}"), "Verifier");
}

#[test]
fn passwords_are_normalized_where_that_can_be() {
    let of = |password: &[u8]| Verifier::derive(password, vec![1], NonZeroU32::MIN).stored_key;
    // RFC 4013's examples: a soft hyphen is nothing, a Roman nine is two letters.
    assert!(of("I\u{ad}X".as_bytes()) == of(b"IX") && of("\u{2168}".as_bytes()) == of(b"IX"));
    assert!(of(b"\xff") != of(b"\xfe") && of(b"\x07") != of(b""));
}

#[test]
fn a_role_that_does_not_exist_looks_as_if_it_did() {
    let verifier = verifier();
    let (one, again, other) = (verifier.mock("one"), verifier.mock("one"), verifier.mock("other"));
    assert!(one.salt == again.salt && one.salt != other.salt && one.salt != verifier.salt);
    assert!(one.salt.len() == verifier.salt.len() && one.iterations == verifier.iterations);
    let exchange = Exchange::begin(&one, None, MECHANISM, b"n,,n=,r=abc", "def").unwrap();
    let last = last(&exchange, PASSWORD, b"n,,", "abcdef");
    assert_eq!(exchange.finish(last.as_bytes()), Ok(None));
}
