//! One connection of the minimal broker. The whole broker waits while a client does not read its responses.

use super::discovery::{self, TOPIC_ID, VERSION};
use super::log_file::write_pieces;
use super::topic::Topic;
use base::limits::RESPONSE_WINDOW;
use batch::BatchView;
use bytes::BytesMut;
use harness::Result;
use std::io::{IoSlice, Read, Write};
use std::net::TcpStream;
use wire::messages::FetchRequest;
use wire::messages::fetch_request::FetchPartition;
use wire::messages::fetch_response::PartitionData;
use wire::{ApiKey, Decoder, FetchResponseWriter, Message, ProduceResponseDraft, RequestHeaderView};

/// The encoding of `VERSION`.
const FLEXIBLE: bool = true;
/// Twice the default `max.request.size` of producers.
const REQUEST_BYTES_MAX: usize = 2 << 20;

pub(super) struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
    /// The bytes in `input`, and those of them that are whole requests.
    received: usize,
    handled: usize,
    has_produced: bool,
    draft: ProduceResponseDraft,
    output: BytesMut,
    /// It waits for records without a time limit.
    fetch: Option<Fetch>,
}

struct Fetch {
    correlation_id: i32,
    partitions: Vec<FetchPartition>,
}

impl Connection {
    pub fn new(stream: TcpStream) -> Connection {
        Connection {
            stream,
            input: vec![0; REQUEST_BYTES_MAX],
            received: 0,
            handled: 0,
            has_produced: false,
            draft: ProduceResponseDraft::default(),
            output: BytesMut::new(),
            fetch: None,
        }
    }

    /// Reads from the socket once, and handles each complete request. Returns false if the connection has ended.
    pub fn receive(&mut self, topic: &mut Topic) -> Result<bool> {
        if self.received == REQUEST_BYTES_MAX {
            return Err(format!("a request has more than {REQUEST_BYTES_MAX} bytes").into());
        }
        let Ok(count @ 1..) = self.stream.read(&mut self.input[self.received..]) else { return Ok(false) };
        self.received += count;
        while let Some((size, rest)) = self.input[self.handled..self.received].split_first_chunk()
            && let Some(frame) = rest.get(..u32::from_be_bytes(*size) as usize)
        {
            self.handled += size.len() + frame.len();
            let body = &mut Decoder::new(frame);
            let header = RequestHeaderView::decode(body)?;
            match (header.api, header.version) {
                (ApiKey::Produce, VERSION) => {
                    produce(header.correlation_id, body, topic, &mut self.draft)?;
                    self.output.extend_from_slice(self.draft.frame());
                    self.has_produced = true;
                }
                (ApiKey::Fetch, VERSION) => {
                    let wanted = FetchRequest::decode(body, VERSION)?.topics.pop().ok_or("a fetch names no topic")?;
                    self.fetch = Some(Fetch { correlation_id: header.correlation_id, partitions: wanted.partitions });
                }
                _ => discovery::answer(header, body, self.stream.local_addr()?, topic, &mut self.output)?,
            }
        }
        Ok(true)
    }

    /// The bytes that have to be written before `answer`. They are whole requests, which saves a copy.
    pub fn produced(&self) -> Option<&[u8]> {
        self.has_produced.then(|| &self.input[..self.handled])
    }

    pub fn answer(&mut self, topic: &Topic) -> Result<()> {
        if self.handled > 0 {
            self.stream.write_all(&self.output)?;
            self.output.clear();
            self.input.copy_within(self.handled..self.received, 0);
            self.received -= self.handled;
            self.handled = 0;
            self.has_produced = false;
        }
        let has_records = |wanted: &FetchPartition| topic.end(wanted.partition) > Some(wanted.fetch_offset);
        let ready = self.fetch.take_if(|fetch| fetch.partitions.iter().any(has_records));
        ready.map_or(Ok(()), |fetch| self.send_records(&fetch, topic))
    }

    /// Compares each checksum shortly before the socket copies the batch, so the processor's cache serves that copy.
    fn send_records(&mut self, fetch: &Fetch, topic: &Topic) -> Result<()> {
        let mut writer =
            FetchResponseWriter::begin(&mut self.output, VERSION, fetch.correlation_id, Default::default(), 1)?;
        writer.topic("", TOPIC_ID, fetch.partitions.len())?;
        let mut placed = Vec::new();
        for wanted in &fetch.partitions {
            let batches = topic.batches(wanted)?;
            let high_watermark = topic.end(wanted.partition).unwrap_or_default();
            let data = PartitionData { partition_index: wanted.partition, high_watermark, ..Default::default() };
            let position = writer.partition(&data, batches.iter().map(|batch| batch.len()).sum())?;
            placed.extend(batches.into_iter().map(|batch| (position, batch)));
        }
        writer.finish(&Vec::new())?;
        let mut pieces = Vec::new();
        let mut sent = 0;
        let mut window = 0;
        for (position, batch) in placed {
            BatchView::parse_whole(batch)?;
            pieces.extend([&self.output[sent..position], batch].map(IoSlice::new));
            sent = position;
            window += batch.len();
            if window >= RESPONSE_WINDOW {
                write_pieces(&self.stream, &mut std::mem::take(&mut pieces))?;
                window = 0;
            }
        }
        pieces.push(IoSlice::new(&self.output[sent..]));
        write_pieces(&self.stream, &mut pieces)?;
        self.output.clear();
        Ok(())
    }
}

/// Appends the batches of a request, and writes its response without an allocation.
fn produce(id: i32, body: &mut Decoder<'_>, topic: &mut Topic, response: &mut ProduceResponseDraft) -> Result<()> {
    let _transaction = body.nullable_text_bytes(FLEXIBLE)?;
    let _acks = body.i16()?;
    let _timeout = body.i32()?;
    if body.nullable_count(FLEXIBLE)? != Some(1) || body.uuid()? != TOPIC_ID {
        return Err("a produce request names another topic".into());
    }
    let count = body.nullable_count(FLEXIBLE)?.unwrap_or(0);
    response.begin(VERSION, id, 1);
    response.begin_topic("", TOPIC_ID, count);
    for number in 0..count {
        let partition = body.i32()?;
        let offset = topic.append(partition, body.nullable_slice(FLEXIBLE)?.unwrap_or_default())?;
        body.end_struct(FLEXIBLE)?;
        response.partition(partition);
        response.set_appended(number, offset, -1, 0);
    }
    response.end_topic();
    response.end();
    Ok(())
}
