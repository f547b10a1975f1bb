//! The log levels of this node as the resource BROKER_LOGGER (KIP-412). The rules and the error texts are Kafka's.
//! No level is stored: a node starts with those of its environment.

use access::{AclOperation, Caller, audit};
use base::NodeId;
use controller::{ApiError, Requester};
use image::resource_type;
use inquiry::{LogLevel, LogLevels, ROOT_LOGGER};
use settings::AlterOperation;
use wire::messages::IncrementalAlterConfigsRequest;
use wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use wire::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use wire::{ApiKey, ErrorCode};

pub(crate) struct Loggers {
    node: NodeId,
    levels: LogLevels,
    /// Each logger with the name of its level in force.
    described: Vec<(String, &'static str)>,
    /// The changes that `take_changed` has not reported.
    is_changed: bool,
}

impl Loggers {
    pub fn new(node: NodeId, levels: LogLevels) -> Loggers {
        Loggers { node, described: describe(&levels), levels, is_changed: false }
    }

    pub fn described(&self) -> &[(String, &'static str)] {
        &self.described
    }

    pub fn take_changed(&mut self) -> Option<LogLevels> {
        std::mem::take(&mut self.is_changed).then(|| self.levels.clone())
    }

    /// Makes all changes of the resource or none. The caller has checked the right.
    pub fn alter(
        &mut self,
        resource: &AlterConfigsResource,
        only_validates: bool,
        by: &Caller,
    ) -> Result<(), ApiError> {
        self.check_node(&resource.resource_name).map_err(ApiError::invalid)?;
        let levels = resource.configs.iter().map(|change| self.new_level(change)).collect::<Result<Vec<_>, _>>()?;
        if only_validates {
            return Ok(());
        }
        for (change, level) in resource.configs.iter().zip(levels) {
            let logger = change.name.as_str();
            self.levels.set(logger, level);
            self.is_changed = true;
            let level = self.levels.level_of(logger).name();
            tracing::warn!(logger, level, "a log level has changed until the node restarts");
            let entry = format!("set logger {logger} of node {} to {level}", self.node);
            audit::admin_change(by, ApiKey::IncrementalAlterConfigs, &entry);
        }
        self.described = describe(&self.levels);
        Ok(())
    }

    /// Takes the loggers out of a request to a controller listener, and returns their results. Each controller changes
    /// its own, also one that is not active.
    pub fn alter_on_controller(
        &mut self,
        request: &mut IncrementalAlterConfigsRequest,
        requester: &Requester,
    ) -> Vec<AlterConfigsResourceResponse> {
        let own = request.resources.extract_if(.., |resource| resource.resource_type == resource_type::BROKER_LOGGER);
        let result = |resource: AlterConfigsResource| {
            let allowed = requester.require(AclOperation::ClusterAction);
            let allowed = allowed.map_err(|denial| ApiError::with_default_message(denial.code));
            let altered =
                allowed.and_then(|()| self.alter(&resource, request.validate_only, requester.rights.caller()));
            let error = altered.err().unwrap_or(ApiError::NONE);
            AlterConfigsResourceResponse {
                error_code: error.code(),
                error_message: error.message(),
                resource_type: resource.resource_type,
                resource_name: resource.resource_name,
                ..Default::default()
            }
        };
        own.map(result).collect()
    }

    fn check_node(&self, name: &str) -> Result<(), String> {
        match name.parse::<i32>() {
            Err(_) => Err(format!("Node id must be an integer, but it is: {name}")),
            Ok(id) if id != self.node.0 => {
                Err(format!("Unexpected node id. Expected {}, but received {id}", self.node))
            }
            Ok(_) => Ok(()),
        }
    }

    /// `None` takes the level from the logger.
    fn new_level(&self, change: &AlterableConfig) -> Result<Option<LogLevel>, ApiError> {
        let logger = change.name.as_str();
        let wrong = |message: String| ApiError::new(ErrorCode::InvalidConfig, message);
        let operation = match AlterOperation::from_code(change.config_operation) {
            Some(AlterOperation::Append) => "APPEND operation".to_owned(),
            Some(AlterOperation::Subtract) => "SUBTRACT operation".to_owned(),
            None => format!("Unknown operation type {}", change.config_operation),
            _ if !self.levels.names().any(|name| name == logger) => {
                return Err(wrong(format!("Logger {logger} does not exist!")));
            }
            Some(AlterOperation::Delete) if logger == ROOT_LOGGER => {
                return Err(ApiError::invalid("Removing the log level of the root logger is not allowed"));
            }
            Some(AlterOperation::Delete) => return Ok(None),
            Some(AlterOperation::Set) => {
                let name = change.value.as_deref().unwrap_or("null");
                return LogLevel::SETTABLE.into_iter().find(|level| level.name() == name).map(Some).ok_or_else(|| {
                    let valid = LogLevel::SETTABLE.map(LogLevel::name).join(", ");
                    wrong(format!(
                        "Cannot set the log level of {logger} to {name} as it is not a supported log level. Valid log \
                         levels are {valid}"
                    ))
                });
            }
        };
        Err(ApiError::invalid(format!("{operation} is not allowed for the BROKER_LOGGER resource")))
    }
}

fn describe(levels: &LogLevels) -> Vec<(String, &'static str)> {
    levels.names().map(|name| (name.to_owned(), levels.level_of(name).name())).collect()
}
