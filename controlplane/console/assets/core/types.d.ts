// The answers of the server. controlplane/console/README.md#the-api has their conventions.

export type List<T> = { total: number; items: T[] };
export type Assignment = { topic: string; partitions: number[] };

export interface Session {
  login_required: boolean;
  logged_in: boolean;
  user: string | null;
  mechanisms: string[];
  read_only: boolean;
  destructive_refusal: string | null;
  version: string;
}

export interface Node {
  id: number;
  address: string | null;
  rack: string | null;
  state: string;
  is_controller: boolean;
  leader_count: number;
  replica_count: number;
  size_bytes: number | null;
  total_bytes: number | null;
  free_bytes: number | null;
  drives: Drive[];
}

export interface Drive {
  name: string;
  state: string;
  cordoned: boolean | null;
  replica_count: number | null;
  size_bytes: number | null;
  total_bytes: number | null;
  free_bytes: number | null;
  incoming: unknown[];
}

export interface PartitionHealth {
  offline_partitions: number;
  under_replicated_partitions: number;
}

export interface Overview extends PartitionHealth {
  cluster_id: string | null;
  healthy: boolean;
  problems: string[];
  warnings: string[];
  topics: number;
  partitions: number;
  nodes: Node[];
}

export type Calls = { rate: number; p50: number | null; p99: number | null; p999: number | null };
export type Point = { time: number; produce_bytes: number; fetch_bytes: number; produce: Calls; fetch: Calls };

export interface Setting {
  name: string;
  value: string | null;
  fallback: string | null;
  source: string;
  is_default: boolean;
  read_only: boolean;
  sensitive: boolean;
}

export type Resource = { kind: "topic" | "node" | "group"; name: string };

export interface Topic extends PartitionHealth {
  name: string;
  internal: boolean;
  partitions: number;
  replication_factor: number;
  size_bytes: number | null;
}

export interface DescribedTopic extends Topic {
  id: string | null;
  records: number | null;
  schemas: { registry: boolean; key_file: boolean; value_file: boolean };
  tiered: boolean | null;
  remote_size_bytes: number | null;
}

export interface Partition {
  partition: number;
  leader: number | null;
  replicas: number[];
  in_sync: number[];
  start: string | null;
  end: string | null;
  records: number | null;
  size_bytes: number | null;
  remote_size_bytes: number | null;
}

export type Cut = { partition: number; old: string; new: string; end: string };

export interface TrimPlan extends List<Cut> {
  id: string;
  records: number;
  time: number | null;
  cuts: { partition: number; offset: string }[];
}

export type Schema = { format: "avro" | "protobuf" | "json"; id?: number; guid?: string; name?: string };

export interface Data {
  size: number;
  truncated: boolean;
  text?: string;
  base64?: string;
  decoded?: Data;
  schema?: Schema;
  problem?: string;
}

export interface KafkaRecord {
  partition: number;
  offset: string;
  timestamp: number;
  key: Data | null;
  value: Data | null;
  headers: { key: string; value: Data | null }[];
  headers_left_out: number;
}

export type Group = { name: string; kind: string; state: string; members: number | null; lag: number | null };

export interface Member {
  member_id: string;
  instance_id: string | null;
  client_id: string;
  host: string;
  assignment: Assignment[];
  tasks?: Record<string, Record<string, number[]>> | null;
}

export interface Position {
  topic: string;
  partition: number;
  offset: string | null;
  end: string | null;
  lag: number | null;
  member_id: string | null;
}

export interface GroupDetails {
  group: Group;
  members: Member[];
  topics: { topic: string; lag: number | null }[];
  offsets: List<Position>;
}

export type Move = { topic: string; partition: number; old: string | null; new: string };

export type Moves = List<Move> & { active_members: number; time: number | null };

export interface Transaction {
  transactional_id: string;
  producer_id: string;
  state: string;
  started: number | null;
  timeout_ms: number | null;
  topics: Assignment[];
}

export type User = { name: string; credentials: { mechanism: string; iterations: number }[] };

export interface Acl {
  principal: string;
  resource_type: string;
  resource_name: string;
  pattern: string;
  operation: string;
  permission: string;
  host: string;
}

/** By the type of their resource. */
export type Operations = Record<string, string[]>;

export interface Gets {
  session: Session;
  overview: Overview;
  charts: { points: Point[]; note: string | null };
  settings: { settings: Setting[] };
  topics: List<Topic>;
  topic: { topic: DescribedTopic; partitions: List<Partition> };
  record: KafkaRecord;
  groups: List<Group>;
  group: GroupDetails;
  transactions: List<Transaction>;
  users: List<User>;
  acls: List<Acl> & { operations: Operations };
}

export interface Posts {
  login: Session;
  logout: Session;
  settings: object;
  topics: object;
  "topic/delete": object;
  "topic/plan-trim": TrimPlan;
  "topic/trim": object;
  "records/resend": { sent: number; missing: number; partition: number; offset: string };
  records: { partition: number; offset: string };
  "records/read": {
    records: KafkaRecord[];
    cursor: string;
    scanned: number;
    at_end: boolean;
    partial: boolean;
    unavailable: number;
  };
  "group/seek": Moves;
  users: object;
  "user/password": object;
  "user/delete": object;
  acls: { acls: Acl[] };
  "acls/delete": object;
}
