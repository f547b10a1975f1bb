//! The settings of tiered storage, in Pollux's names and in those of Kafka's plugins.

use settings::{
    ConfigSources, NodeConfig, RetentionLimit, SettingTexts, StoreLayout, StoreSettings, TierSettings, TopicSettings,
    describe_broker, override_has_secret,
};

const ON: &str = "remote.log.storage.system.enable=true\n";
const LOCAL: &str =
    "remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage\n";
const AIVEN: &str = "remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager\n\
                     rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage";

fn read(text: &str) -> Result<NodeConfig, String> {
    NodeConfig::read("f.properties", text, &[]).map_err(|error| error.reason)
}

fn store(text: &str) -> StoreSettings {
    read(&format!("{ON}{text}")).unwrap().tier.unwrap()
}

#[test]
fn only_a_broker_with_tiered_storage_reads_the_store() {
    let wrong = "tier.store=[\nrsm.config.encryption.enabled=true\nrsm.config.secret=${file:/none:x}\n\
                 remote.log.storage.manager.class.name=x.Y\nrlmm.config.remote.log.metadata.topic.min.isr=x\n";
    let off = read(wrong).unwrap();
    assert!(off.tier.is_none() && off.warnings[0].contains("tier.store has no effect"));
    let controller = "process.roles=controller\ncontroller.quorum.voters=1@a:1,2@b:1\nlisteners=CONTROLLER://a:1\n";
    assert!(read(&format!("{ON}{controller}{wrong}")).unwrap().tier.is_none());
    assert!(read(&format!("{ON}{wrong}")).unwrap_err().contains("has 4 errors"));
}

#[test]
fn all_sources_give_the_same_store() {
    let expected = store("tier.store = S3://b/p/q/ \ntier.cache_size=1 GiB\ntier.secret_access_key=\"007\"\n");
    assert_eq!(expected.to_string(), "s3://b/p/q/");
    assert_eq!((expected.layout, expected.cache_bytes), (StoreLayout::Aiven, 1 << 30));
    assert!(!expected.credentials.metadata_service);
    let toml = format!("[tier]\nstore = 's3://b/p/q'\ncache_size = '1GiB'\nsecret_access_key = '007'\n[kafka]\n{ON}");
    assert_eq!(NodeConfig::read("f.toml", &toml, &[]).unwrap().tier.unwrap(), expected);
    let variables = [("KAFKA_TIER_STORE", "s3://b/p/q"), ("KAFKA_TIER_CACHE_SIZE", "1Gi")];
    let sources = ConfigSources {
        variables: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        uses_variables: true,
        overrides: &["tier.secret_access_key=007".to_owned()],
        ..ConfigSources::default()
    };
    assert_eq!(sources.store().unwrap(), expected);
}

#[test]
fn the_files_of_kafkas_plugins_work_unchanged() {
    assert_eq!(store(&format!("{LOCAL}rsm.config.dir=/d")), store("tier.store=/d"));
    let prefixed = format!("{LOCAL}remote.log.storage.manager.impl.prefix=my.\nmy.dir=/d");
    assert_eq!(store(&prefixed), store("tier.store=file:///d"));
    let prefixed = "remote.log.metadata.manager.impl.prefix=my.\nmy.remote.log.metadata.topic.num.partitions=7";
    let broker = read(&format!("{ON}tier.store=/d\n{prefixed}")).unwrap().broker;
    assert_eq!(TierSettings::of(&broker).metadata_topic.partitions, 7);
    for (theirs, ours) in [
        ("filesystem.FileSystemStorage root=/d", "store=/d layout=aiven"),
        ("gcs.GcsStorage gcs.bucket.name=b gcs.credentials.path=/c", "store=gs://b credentials_file=/c"),
        ("gcs.GcsStorage gcs.bucket.name=b gcs.credentials.default=true", "store=gs://b metadata_service=true"),
        ("azure.AzureBlobStorage azure.container.name=b azure.sas.token=t", "store=az://b session_token=t"),
        (
            "s3.S3Storage s3.bucket.name=b s3.region=r s3.endpoint.url=http://h/ aws.access.key.id=i",
            "store=s3://b region=r endpoint=http://h access_key_id=i",
        ),
    ] {
        let theirs = format!("{AIVEN}.{}", theirs.replace(' ', "\nrsm.config.storage."));
        assert_eq!(store(&theirs), store(&format!(" {ours}").replace(' ', "\ntier.")));
        assert_eq!(store(&format!("{theirs}\nrsm.config.key.prefix=a/b-")).location.prefix, "a/b-");
    }
}

#[test]
fn mistakes_are_named() {
    for (text, error) in [
        ("tier.store=", "needs an object store"),
        ("tier.store=bucket", "3: tier.store has to be s3://"),
        ("tier.store=https://h/b", "belongs in tier.endpoint"),
        ("tier.store=s3://", "needs the name of a bucket"),
        ("tier.store=s3://b/a/../c", "a folder whose name is"),
        ("tier.endpoint=h:9000", "has to be a URL"),
        ("tier.metadata_service=yes", "true or false"),
        ("tier.encryption=kms", "one of AES256, aws:kms"),
        ("tier.encryption=aes256\ntier.kms_key_id=k", "with tier.kms_key_id"),
        ("tier.kms_key_id=a b", "without spaces"),
        ("tier.kms_key_id=k", "only with s3://"),
        ("tier.cache_size=1MiB", "at least 16MiB"),
        ("tier.request_timeout_ms=0\ntier.regoin=r", "did you mean tier.region?"),
        ("rsm.config.compression.enabled=TRUE", "rsm.config.compression.enabled is refused"),
        ("remote.log.metadata.manager.class.name=x.Y", "cannot load x.Y"),
        ("log.retention.ms=5\nlog.local.retention.ms=6", "4: Invalid value 6"),
        (LOCAL, "needs rsm.config.dir"),
    ] {
        let told = read(&format!("{ON}tier.store=/d\n{text}")).unwrap_err();
        assert!(told.contains(error), "{text}: {told}");
    }
}

#[test]
fn secrets_are_never_shown() {
    for set in [
        "tier.secret_access_key=CANARY",
        "tier.session_token=[CANARY",
        "tier.endpoint=http://a:CANARY@h",
        "tier.store=az://b?sig=CANARY",
        "rsm.config.storage.azure.connection.string=CANARY",
        "rsm.config.storage.gcs.credentials.json={CANARY}",
        "rlmm.config.remote.log.metadata.common.client.sasl.jaas.config=CANARY",
    ] {
        assert!(override_has_secret(set), "{set}");
        let config = NodeConfig::read("f.properties", &format!("{ON}tier.store=/d"), &[set.to_owned()]);
        let described = config.as_ref().map(|config| describe_broker(&config.broker));
        assert!(!format!("{config:?} {described:?}").contains("CANARY"), "{set}");
    }
    let swallowed = read(&format!("{ON}tier.store=/d\\\ntier.secret_access_key=CANARY")).unwrap_err();
    assert!(!swallowed.contains("CANARY"), "{swallowed}");
}

#[test]
fn budgets_and_topics_follow_the_broker() {
    let more = "log.local.retention.ms=7\nlog.remote.copy.lag.ms=-1\nlog.local.retention.bytes=9\n\
                log.remote.copy.lag.bytes=8\nrlmm.config.remote.log.metadata.topic.num.partitions=5";
    let broker = read(&format!("{ON}tier.store=/d\n{more}")).unwrap().broker;
    let topic = TopicSettings::resolve(&SettingTexts::new(), &broker);
    assert_eq!([topic.effective_local_retention_ms(), topic.effective_copy_lag_ms()], [RetentionLimit::At(7); 2]);
    assert_eq!(topic.effective_local_retention_bytes(), RetentionLimit::At(9));
    assert_eq!(topic.effective_copy_lag_bytes(), RetentionLimit::At(8));

    let dynamic = [("remote.log.manager.copy.max.bytes.per.second".to_owned(), "100".to_owned())].into();
    let tier = TierSettings::of(&broker.with_dynamic(&dynamic, &SettingTexts::new()).0);
    assert_eq!((tier.copy_quota.bytes_per_second, tier.fetch_quota.bytes_per_second), (Some(100), None));
    assert_eq!((tier.metadata_topic.partitions, tier.metadata_topic.replication_factor), (5, 1));
}

#[test]
fn the_lower_of_aivens_upload_rate_and_kafkas_quota_counts() {
    let config = read(&format!("{ON}tier.store=/d\nrsm.config.upload.rate.limit.bytes.per.second=2000000")).unwrap();
    assert!(!config.warnings.concat().contains("upload.rate"));
    for (quota, expected) in [(i64::MAX, 2_000_000), (3_000_000, 2_000_000), (100, 100)] {
        let dynamic = [("remote.log.manager.copy.max.bytes.per.second".to_owned(), quota.to_string())].into();
        let tier = TierSettings::of(&config.broker.with_dynamic(&dynamic, &SettingTexts::new()).0);
        assert_eq!(tier.copy_quota.bytes_per_second, Some(expected));
    }
}

#[test]
fn only_the_default_cache_follows_the_memory() {
    let sizes = |text| [64, 1024, 8192].map(|mib| store(text).cache_bytes_within(mib << 20) >> 20);
    assert_eq!(sizes("tier.store=/d"), [16, 128, 256]);
    assert_eq!(sizes("tier.store=/d\ntier.cache_size=256MiB"), [256; 3]);
}
