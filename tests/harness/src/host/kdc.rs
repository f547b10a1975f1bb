//! MIT's key distribution center on the loopback address. It uses no file outside its temporary folder.

use crate::process::{self, Process, need, prefixed};
use crate::usage::PausedProcesses;
use crate::{NODE_PATIENCE, Result, Skip, free_ports, scratch_folder, wait};
use std::ffi::OsString;
use std::fs;
use std::net::{Ipv4Addr, TcpStream, UdpSocket};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

pub const REALM: &str = "POLLUX.TEST";
/// The principal of each node. It is also right for 127.0.0.1, except with librdkafka.
pub const NODE_PRINCIPAL: &str = "kafka/localhost";
/// The folder for the KDC of `Kdc::start_for_program`.
const FOLDER_VARIABLE: &str = "POLLUX_KDC_FOLDER";
const CLOCK_SKEW: Duration = Duration::from_secs(300);

pub struct Kdc {
    /// The first field, so that it ends before its folder does.
    process: Option<Process>,
    folder: TempDir,
    port: u16,
}

fn program(name: &str) -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut places = std::env::split_paths(&path).chain(["/usr/sbin".into()]).map(|folder| folder.join(name));
    let missing = || Skip(format!("{name} is missing: install krb5-kdc, krb5-admin-server and krb5-user")).into();
    places.find(|place| place.is_file()).ok_or_else(missing)
}

fn variables(folder: &Path) -> [(&'static str, OsString); 4] {
    [
        ("KRB5_CONFIG", folder.join("krb5.conf").into()),
        ("KRB5_KDC_PROFILE", folder.join("kdc.conf").into()),
        ("KRB5CCNAME", folder.join("tickets").into()),
        ("KRB5RCACHEDIR", folder.into()),
    ]
}

impl Kdc {
    /// The realm has no principals yet. The error is a `Skip` if the host lacks MIT's programs.
    pub fn start() -> Result<Kdc> {
        Kdc::start_in(scratch_folder("kdc")?)
    }

    /// The same for this process and all that it starts, so no command needs `equip`. The library takes its files only
    /// from the environment. So the first call runs the program again with the variables: call it before any other work.
    pub fn start_for_program() -> Result<Kdc> {
        let Some(path) = std::env::var_os(FOLDER_VARIABLE).map(PathBuf::from) else {
            let unused = scratch_folder("kdc")?.keep();
            fs::remove_dir(&unused)?;
            let mut again = Command::new(std::env::current_exe()?);
            again.args(std::env::args_os().skip(1)).envs(variables(&unused)).env(FOLDER_VARIABLE, &unused);
            return Err(again.exec().into());
        };
        let (parent, name) = path.parent().zip(path.file_name()).ok_or("the folder of the KDC has no name")?;
        let mut folder = tempfile::Builder::new().prefix(name).rand_bytes(0).tempdir_in(parent)?;
        folder.disable_cleanup(std::env::var_os("POLLUX_KEEP").is_some());
        Kdc::start_in(folder)
    }

    fn start_in(folder: TempDir) -> Result<Kdc> {
        ["kdb5_util", "kadmin.local", "kinit"].iter().try_for_each(|name| program(name).map(drop))?;
        let mut command = prefixed(&[], program("krb5kdc")?.as_os_str());
        // The KDC also listens for UDP, which reserves the first port of each block.
        let is_free = |port: &u16| UdpSocket::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
        let port = free_ports(2)?.into_iter().find(is_free).ok_or("no port is free for UDP")?;
        let mut kdc = Kdc { process: None, folder, port };
        kdc.set_clock_skew(CLOCK_SKEW)?;
        let path = kdc.folder.path().display();
        let profile = format!(
            "[kdcdefaults]\nkdc_listen = 127.0.0.1:{port}\nkdc_tcp_listen = 127.0.0.1:{port}\n\
             [realms]\n{REALM} = {{\ndatabase_name = {path}/database\nkey_stash_file = {path}/stash\n}}\n\
             [logging]\ndefault = FILE:{path}/log\n"
        );
        fs::write(kdc.file("kdc.conf"), profile)?;
        kdc.run("kdb5_util", &["create", "-s", "-P", "master-secret"])?;
        kdc.equip(&mut command).arg("-n");
        let mut process = Process::start(command, "the KDC", &kdc.file("log"), false)?;
        wait::until("the KDC", NODE_PATIENCE, || match process.ended()? {
            Some(_) => Err(format!("the KDC has ended:\n{}", process.tail()).into()),
            None => Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()),
        })?;
        kdc.process = Some(process);
        Ok(kdc)
    }

    /// Writes `krb5.conf`. A running process of MIT's library reads it again within a second.
    pub fn set_clock_skew(&self, skew: Duration) -> Result<()> {
        let text = format!(
            "[libdefaults]\ndefault_realm = {REALM}\ndns_lookup_kdc = false\ndns_lookup_realm = false\n\
             dns_canonicalize_hostname = false\nqualify_shortname = \"\"\nrdns = false\nclockskew = {}\n\
             [realms]\n{REALM} = {{\nkdc = 127.0.0.1:{}\n}}\n",
            skew.as_secs(),
            self.port
        );
        fs::write(self.file("krb5.new"), text)?;
        Ok(fs::rename(self.file("krb5.new"), self.file("krb5.conf"))?)
    }

    /// A path in the KDC's folder. `log` lists each ticket, and `tickets` is the default ticket cache.
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Makes a program use this realm, unless it is a JVM. `java::java` passes the variable of this process on to a JVM.
    pub fn equip<'a>(&self, command: &'a mut Command) -> &'a mut Command {
        command.envs(variables(self.folder.path()))
    }

    fn run(&self, name: &str, words: &[&str]) -> Result<()> {
        let mut command = Command::new(program(name)?);
        self.equip(&mut command).args(words);
        need(process::run(command, name, b"", NODE_PATIENCE)?, name).map(drop)
    }

    /// Adds a principal with a keytab. `options` are those of `add_principal` in kadmin, such as `-maxlife 5s`.
    pub fn add(&self, principal: &str, options: &[&str]) -> Result<()> {
        self.run("kadmin.local", &[&["add_principal", "-randkey"], options, &[principal]].concat())?;
        self.change_key(principal, &self.keytab(principal))
    }

    /// Gives the principal a new key, and adds that to a keytab.
    pub fn change_key(&self, principal: &str, keytab: &Path) -> Result<()> {
        self.run("kadmin.local", &["ktadd", "-k", &keytab.to_string_lossy(), principal])
    }

    pub fn keytab(&self, principal: &str) -> PathBuf {
        self.file(&format!("{}.keytab", principal.replace('/', "-")))
    }

    /// A value of `sasl.jaas.config` for a node or a client of either product.
    pub fn login_module(&self, principal: &str) -> String {
        let options = format!("keyTab=\"{}\" principal=\"{principal}@{REALM}\"", self.keytab(principal).display());
        format!("com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true {options};")
    }

    /// Replaces the content of the default ticket cache.
    pub fn kinit(&self, principal: &str) -> Result<()> {
        self.run("kinit", &["-k", "-t", &self.keytab(principal).to_string_lossy(), principal])
    }

    /// The KDC is silent until the result is dropped.
    pub fn pause(&self) -> Result<PausedProcesses> {
        Ok(PausedProcesses::begin(self.process.iter().map(Process::id).collect())?)
    }
}
