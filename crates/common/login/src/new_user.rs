//! A user as `kafka-storage format --add-scram` takes it: `SCRAM-SHA-256=[name=alice,password=secret]`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use milepost_model::Secret;

use crate::Mechanism;
use crate::scram::{Credential, Hash, Iterations, SALT_BYTES, new_salt};

const FORM: &str = "expected SCRAM-SHA-256=[name=NAME,password=PASSWORD]";

/// A user with a credential for SCRAM.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewUser {
    /// The name.
    pub name: String,
    /// The hash of the mechanism.
    pub hash: Hash,
    /// The credential.
    pub credential: Credential,
}

/// What the text contains.
#[derive(Default)]
struct Fields {
    name: Option<String>,
    password: Option<String>,
    salted_password: Option<Secret>,
    salt: Option<Vec<u8>>,
    iterations: Iterations,
}

impl NewUser {
    /// Reads a user. `random` becomes the salt if the text has none.
    ///
    /// # Errors
    /// What is wrong, for people. The text is not repeated, because it contains a password.
    pub fn parse(text: &str, random: [u8; SALT_BYTES]) -> Result<Self, String> {
        let (mechanism, rest) = text.split_once('=').ok_or(FORM)?;
        let hash = Mechanism::named(mechanism.trim()).and_then(Mechanism::hash);
        let hash = hash.ok_or("unknown mechanism: use SCRAM-SHA-256 or SCRAM-SHA-512")?;
        let list = rest.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).ok_or(FORM)?;
        let mut fields = Fields::default();
        for entry in entries(list) {
            fields.set(entry)?;
        }
        let name = fields.name.filter(|name| !name.is_empty()).ok_or("the name is missing: add name=NAME")?;
        let credential = match (fields.password, fields.salted_password) {
            (Some(password), None) if !password.is_empty() => {
                let salt = fields.salt.unwrap_or_else(|| new_salt(random));
                Credential::from_password(hash, &password, salt, fields.iterations)
            }
            (None, Some(salted_password)) => {
                let salt = fields
                    .salt
                    .ok_or("saltedpassword needs the salt with which it was made: add salt=BASE64")?;
                Credential::from_salted_password(hash, &salted_password, salt, fields.iterations)
            }
            _ => return Err("expected one of password=PASSWORD and saltedpassword=BASE64".to_owned()),
        };
        Ok(Self { name, hash, credential })
    }
}

impl Fields {
    fn set(&mut self, entry: &str) -> Result<(), String> {
        let (key, value) = entry.split_once('=').ok_or(FORM)?;
        let value = value.trim();
        let value = value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value);
        let bytes = || BASE64.decode(value).map_err(|_| format!("the value of {} is not base64", key.trim()));
        match key.trim() {
            "name" => self.name = Some(value.to_owned()),
            "password" => self.password = Some(value.to_owned()),
            "saltedpassword" => self.salted_password = Some(Secret::new(bytes()?)),
            "salt" => self.salt = Some(bytes()?),
            "iterations" => {
                let number = value.parse().map_err(|_| "iterations must be a number")?;
                self.iterations = Iterations::new(number).map_err(|error| error.to_string())?;
            }
            _ => {
                return Err("unknown key: use name, password, saltedpassword, salt and iterations".to_owned());
            }
        }
        Ok(())
    }
}

/// The entries between commas. A comma within quotes is part of its value.
fn entries(list: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    list.split(move |letter| {
        is_quoted ^= letter == '"';
        letter == ',' && !is_quoted
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<NewUser, String> {
        NewUser::parse(text, [7; SALT_BYTES])
    }

    #[test]
    fn a_user_is_written_as_for_kafkas_tool() {
        let user = parse("SCRAM-SHA-256=[name=alice,password=\"a, b\"]").unwrap();
        assert_eq!((user.name.as_str(), user.hash), ("alice", Hash::Sha256));
        let salt = new_salt([7; SALT_BYTES]);
        let expected = Credential::from_password(Hash::Sha256, "a, b", salt.clone(), Iterations::default());
        assert_eq!(user.credential, expected);

        let iterations = Iterations::new(8192).unwrap();
        let iterations_number = std::num::NonZeroU32::new(8192).unwrap();
        let salted = Hash::Sha512.salt_password(b"x", &salt, iterations_number);
        let (salt_text, salted_text) = (BASE64.encode(&salt), BASE64.encode(salted.expose()));
        let text = format!(
            "SCRAM-SHA-512=[name=\"bob\", salt={salt_text}, saltedpassword={salted_text}, iterations=8192]"
        );
        assert_eq!(
            parse(&text).unwrap().credential,
            Credential::from_password(Hash::Sha512, "x", salt, iterations)
        );
    }

    #[test]
    fn what_is_wrong_is_explained_without_the_password() {
        for (text, words) in [
            ("hidden", "expected SCRAM-SHA-256=["),
            ("PLAIN=[name=a,password=hidden]", "unknown mechanism"),
            ("SCRAM-SHA-256=name=a,password=hidden", "expected SCRAM-SHA-256=["),
            ("SCRAM-SHA-256=[password=hidden]", "the name is missing"),
            ("SCRAM-SHA-256=[name=a]", "expected one of"),
            ("SCRAM-SHA-256=[name=a,password=]", "expected one of"),
            ("SCRAM-SHA-256=[name=a,saltedpassword=aGlkZGVu]", "add salt="),
            ("SCRAM-SHA-256=[name=a,salt=hidden!]", "salt is not base64"),
            ("SCRAM-SHA-256=[name=a,password=hidden,iterations=1]", "from 4096 to 16384"),
            ("SCRAM-SHA-256=[name=a,passwort=hidden]", "unknown key"),
        ] {
            let why = parse(text).unwrap_err();
            assert!(why.contains(words) && !why.contains("hidden"), "{text}: {why}");
        }
    }
}
