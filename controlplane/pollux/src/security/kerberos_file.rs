//! Gives the library of Kerberos the `krb5.conf` that Kafka's Java options name.

use crate::own_executable::own_executable;
use crate::start_error::{StartError, system};
use settings::JavaOptions;
use std::os::unix::process::CommandExt;
use std::process::Command;

const OPTION: &str = "java.security.krb5.conf";
/// The only way to name another file to the library.
const VARIABLE: &str = "KRB5_CONFIG";

/// If the variable differs from the option, runs the same command again in this process, with the variable set. So no
/// running program changes its environment, and the children of a node inherit it.
pub fn follow_java_option() -> Result<(), StartError> {
    let variables = std::env::vars_os();
    let texts = variables.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    let java = JavaOptions::new(&texts.collect(), None);
    let Some(path) = java.bare_property(OPTION).filter(|path| std::env::var(VARIABLE).ok().as_deref() != Some(*path))
    else {
        return Ok(());
    };
    let error = Command::new(own_executable()?).args(std::env::args_os().skip(1)).env(VARIABLE, path).exec();
    Err(system("a start with the krb5.conf of the Java options")(error))
}
