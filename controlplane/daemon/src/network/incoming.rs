//! A connection that a controller listener has accepted: TLS, the login, and then one request at a time.

use super::failures::{describe, in_time, is_hang_up};
use super::frames::FrameStream;
use super::listener::Listener;
use super::task::{Notice, SocketTask, now};
use access::audit;
use base::Principal;
use bytes::Bytes;
use node::NetworkEvent;
use sasl::{LOGIN_RETRY_PAUSE, Mechanism, Refusal, ServerLogin, ServerStep};
use settings::BrokerSettings;
use std::convert::Infallible;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// A controller listener closes a connection that takes this long for a request and its response.
const EXCHANGE_TIME_MAX: Duration = Duration::from_secs(600);

pub(super) struct Incoming {
    pub task: SocketTask,
    pub listener: Arc<Listener>,
    pub peer: IpAddr,
}

/// What a frame on a listener with SASL has led to.
enum Outcome {
    Request(Bytes),
    Answered,
    Refused(Refusal),
}

impl Incoming {
    /// Reads the next request only when the last one is answered, so a peer occupies memory for one frame.
    pub async fn serve(mut self, socket: TcpStream, settings: BrokerSettings) -> io::Result<Infallible> {
        socket.set_nodelay(true)?;
        let handshake = self.listener.handshake(socket, settings).await;
        if let Some(error) = handshake.as_ref().err().filter(|error| !is_hang_up(error)) {
            self.report_failure("SSL", None, describe(error)).await?;
        }
        let (mut stream, principal) = handshake?;
        if let Some(principal) = principal {
            self.admit("SSL", principal).await?;
        }
        let mut login = self.listener.sasl.clone().map(ServerLogin::new);
        loop {
            let exchange = async {
                let request = match &mut login {
                    Some(login) => self.authenticated_request(&mut stream, login).await?,
                    None => stream.read(self.listener.request_bytes_max).await?,
                };
                self.answer(&mut stream, request).await
            };
            timeout(EXCHANGE_TIME_MAX, exchange).await??;
        }
    }

    async fn answer(&mut self, stream: &mut FrameStream, request: Bytes) -> io::Result<()> {
        self.task.deliver(request).await?;
        stream.write(self.task.next_to_send().await?).await
    }

    async fn authenticated_request(&mut self, stream: &mut FrameStream, login: &mut ServerLogin) -> io::Result<Bytes> {
        let refusal = loop {
            let outcome = if login.is_complete() {
                self.take_frame(stream, login).await?
            } else {
                match in_time("the login", self.finish_login(stream, login)).await {
                    Err(error) if login.is_under_way() => Outcome::Refused(login.abandon(&describe(&error))),
                    outcome => outcome?,
                }
            };
            match outcome {
                Outcome::Request(request) => return Ok(request),
                Outcome::Answered => {}
                Outcome::Refused(refusal) => break refusal,
            }
        };
        let mechanism = refusal.mechanism.map_or("", Mechanism::name);
        self.report_failure(mechanism, refusal.user.as_deref(), refusal.reason.clone()).await?;
        sleep(refusal.delay).await;
        stream.write_sized(&refusal.reply.unwrap_or_default()).await?;
        Err(io::Error::other(refusal.reason))
    }

    async fn finish_login(&mut self, stream: &mut FrameStream, login: &mut ServerLogin) -> io::Result<Outcome> {
        loop {
            let outcome = self.take_frame(stream, login).await?;
            if login.is_complete() || !matches!(outcome, Outcome::Answered) {
                return Ok(outcome);
            }
        }
    }

    async fn take_frame(&mut self, stream: &mut FrameStream, login: &mut ServerLogin) -> io::Result<Outcome> {
        let size = stream.read_size().await?;
        let mut frame = Bytes::new();
        let mut step = if login.is_valid(now().monotonic) || size as usize <= login.frame_bytes_max() {
            frame = stream.read_body(size, self.listener.request_bytes_max).await?;
            login.on_frame(now(), &frame)
        } else {
            login.on_invalid_size(size.cast_signed())
        };
        loop {
            step = match step {
                ServerStep::Serve => return Ok(Outcome::Request(frame)),
                ServerStep::Refuse(refusal) => return Ok(Outcome::Refused(refusal)),
                ServerStep::Expired => return Err(io::Error::other("the peer's login has expired")),
                ServerStep::AnswerApiVersions => return self.answer(stream, frame).await.map(|()| Outcome::Answered),
                ServerStep::Reply(reply) => return stream.write_sized(&reply).await.map(|()| Outcome::Answered),
                ServerStep::Accept(acceptance) => {
                    self.admit(acceptance.mechanism.name(), acceptance.principal).await?;
                    ServerStep::Reply(acceptance.reply)
                }
                ServerStep::LookUp(query) => {
                    let found = self.task.look_up(query).await?;
                    login.on_credential(now(), found)
                }
                ServerStep::WorkLater(job) => {
                    sleep(LOGIN_RETRY_PAUSE).await;
                    ServerStep::Work(job)
                }
                ServerStep::Work(job) => {
                    let thread =
                        if job.uses_kerberos() { &self.listener.kerberos_thread } else { &self.listener.thread };
                    let result = thread.run(async { Ok(job.run()) }).await?;
                    login.on_job(now(), result)
                }
            };
        }
    }

    async fn admit(&self, mechanism: &str, principal: Principal) -> io::Result<()> {
        // Anybody can connect without a certificate, and so could fill the audit log.
        if self.listener.sasl.is_some() || principal != Principal::anonymous() {
            audit::login(self.peer, &self.listener.name, mechanism, Some(&principal), None);
        }
        self.task.notify(Notice::Event(NetworkEvent::Authenticated { socket: self.task.socket, principal })).await
    }

    async fn report_failure(&self, mechanism: &str, user: Option<&str>, reason: String) -> io::Result<()> {
        audit::login(self.peer, &self.listener.name, mechanism, user.map(Principal::user).as_ref(), Some(&reason));
        self.task.notify(Notice::Refused { listener: Arc::clone(&self.listener), peer: self.peer, reason }).await
    }
}
