//! Keeps a client's access token fresh.

use super::jwt::{self, Jwt};
use super::retriever::{Retriever, TOKEN_URL};
use super::{message, wall_clock};
use crate::SaslError;
use crate::durations::from_millis;
use crate::jaas::{Jaas, OAUTH_MODULE};
use crate::refreshed::{Backoff, Fetched, Refreshed};
use base::{Secret, WallMillis};
use settings::SecurityProperties;
use std::time::Duration;

/// How long a login waits for a token. The fetch goes on for the next login.
const WAIT_MAX: Duration = Duration::from_secs(8);

struct AccessToken {
    text: Secret,
    expires_at: WallMillis,
}

#[derive(Debug)]
pub(crate) struct AccessTokens {
    token: Refreshed<AccessToken>,
    extensions: Secret<Vec<(String, String)>>,
}

impl AccessTokens {
    pub fn new(properties: &SecurityProperties, jaas: &Jaas) -> Result<AccessTokens, SaslError> {
        let mut extensions = Vec::new();
        for (option, value) in jaas.options(&[OAUTH_MODULE]) {
            let Some(name) = option.strip_prefix("extension_") else { continue };
            if name == "auth" || !message::is_valid_pair(name, value) {
                let rule = "needs a name of letters other than auth, and a value in ASCII";
                return Err(SaslError::new(format!("the option {option} of the login module {rule}")));
            }
            extensions.push((name.to_owned(), value.to_owned()));
        }
        let retriever = Retriever::new(properties, jaas)?;
        let schedule = Schedule::new(properties);
        let fetch = move || {
            let token = retriever.retrieve().and_then(AccessToken::read).map_err(|error| error.within(TOKEN_URL))?;
            let chance = f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX);
            let refresh_after = schedule.refresh_after(from_millis(token.expires_at.0 - wall_clock().0), chance);
            Ok(Fetched { value: token, refresh_after })
        };
        let token = Refreshed::new(super::subject("the access token"), Backoff::new(properties, "sasl.login"), fetch);
        Ok(AccessTokens { token, extensions: Secret::new(extensions) })
    }

    /// The message of a login, if it can be made without waiting.
    pub fn ready_message(&self) -> Option<Vec<u8>> {
        let token = self.token.try_current().filter(|token| token.is_valid())?;
        Some(message::write(token.text.expose(), self.extensions.expose()))
    }

    /// The same, but blocks if there is no valid token yet.
    pub fn message(&self) -> Result<Vec<u8>, SaslError> {
        // After a step of the clock, a token expires before its planned refresh.
        if let Some(expired) = self.token.current().filter(|token| !token.is_valid()) {
            self.token.ask_for_newer(&expired);
        }
        let token = self.token.wait_for(WAIT_MAX, AccessToken::is_valid)?;
        Ok(message::write(token.text.expose(), self.extensions.expose()))
    }
}

impl AccessToken {
    fn read(text: String) -> Result<AccessToken, SaslError> {
        let expires_at = Jwt::split(&text).and_then(|token| jwt::time(&token.claims()?["exp"]));
        let expires_at = expires_at
            .ok_or_else(|| SaslError::new("the token is no JWT with the claim exp; have the provider issue JWTs"))?;
        let token = Some(AccessToken { text: Secret::new(text), expires_at }).filter(AccessToken::is_valid);
        token.ok_or_else(|| SaslError::new("the token has expired; renew it, or check the clocks"))
    }

    fn is_valid(&self) -> bool {
        wall_clock() < self.expires_at
    }
}

/// The settings `sasl.login.refresh.*`.
struct Schedule {
    factor: f64,
    jitter: f64,
    period_min: Duration,
    buffer: Duration,
}

impl Schedule {
    fn new(properties: &SecurityProperties) -> Schedule {
        let part =
            |name| properties.text(name).and_then(|text| text.parse().ok()).filter(|part: &f64| part.is_finite());
        let seconds = |name| from_millis(properties.integer(name).unwrap_or(0).saturating_mul(1000));
        Schedule {
            factor: part("sasl.login.refresh.window.factor").unwrap_or(0.8).clamp(0.5, 1.0),
            jitter: part("sasl.login.refresh.window.jitter").unwrap_or(0.05).clamp(0.0, 0.25),
            period_min: seconds("sasl.login.refresh.min.period.seconds"),
            buffer: seconds("sasl.login.refresh.buffer.seconds"),
        }
    }

    /// `chance` is from 0 to 1. The period and the buffer count only if the token lives long enough for both.
    fn refresh_after(&self, life: Duration, chance: f64) -> Duration {
        let planned = life.mul_f64((self.factor + self.jitter * chance).min(1.0));
        if self.period_min + self.buffer > life { planned } else { planned.clamp(self.period_min, life - self.buffer) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_refreshed_as_the_settings_say() {
        let pairs = [
            ("window.factor", "0.5"),
            ("window.jitter", "0.25"),
            ("min.period.seconds", "600"),
            ("buffer.seconds", "400"),
        ];
        let pairs = pairs.map(|(name, value)| (format!("sasl.login.refresh.{name}"), value.to_owned()));
        let schedule = Schedule::new(&SecurityProperties::of_client(pairs).unwrap());
        let after = |life, chance| schedule.refresh_after(Duration::from_secs(life), chance).as_secs();
        assert_eq!([after(4000, 0.0), after(4000, 1.0)], [2000, 3000]);
        assert_eq!([after(1100, 0.0), after(1100, 1.0), after(100, 0.0)], [600, 700, 50]);
    }
}
