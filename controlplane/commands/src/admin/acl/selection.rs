//! The options that name ACLs.

use admin_client::{
    Acl, AclAction, AclMistake, AclSelection, CLUSTER_ACL_NAME, ResourceType, parse_principal, parse_token_owner,
};
use terminal::{CommandError, CommandResult};

#[derive(clap::Args, Debug)]
pub(super) struct Scope {
    /// Such as alice, which is short for User:alice. '*' is every user.
    #[arg(value_name = "PRINCIPAL", value_parser = parse_principal)]
    principals: Vec<String>,
    /// A topic, or '*' for all. Each kind of resource may be repeated.
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// A group, or '*' for all.
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// A transactional id, or '*' for all.
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster itself.
    #[arg(long)]
    cluster: bool,
    /// A delegation token, or '*' for all.
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// The owner of delegation tokens, such as bob or User:bob, or '*' for all.
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_token_owner)]
    token_owner: Vec<String>,
}

#[derive(clap::Args, Debug)]
pub(super) struct Selection {
    #[command(flatten)]
    scope: Scope,
    /// The names of the resources are prefixes.
    #[arg(long)]
    prefixed: bool,
    /// Write, describe and create for topics. Write and describe for transactional ids.
    #[arg(long)]
    producer: bool,
    /// Read and describe for topics. Read for groups.
    #[arg(long)]
    consumer: bool,
    /// Operations, separated by commas.
    #[arg(long, value_delimiter = ',', ignore_case = true)]
    operation: Vec<AclAction>,
    /// ACLs that deny, instead of those that allow. They win over all others.
    #[arg(long, conflicts_with_all = ["producer", "consumer"])]
    deny: bool,
    /// Only for clients with this IP address, or in this network. May be repeated.
    #[arg(long, value_name = "ADDRESS")]
    host: Vec<String>,
}

impl Scope {
    pub fn selection(&self) -> AclSelection {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.token_owner),
        ];
        let named = named.into_iter().flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.clone())));
        let cluster = self.cluster.then(|| (ResourceType::Cluster, CLUSTER_ACL_NAME.to_owned()));
        let resources = named.chain(cluster).collect();
        AclSelection { principals: self.principals.clone(), resources, ..AclSelection::default() }
    }
}

impl Selection {
    fn selection(&self) -> AclSelection {
        AclSelection {
            prefixed: self.prefixed,
            producer: self.producer,
            consumer: self.consumer,
            operations: self.operation.clone(),
            deny: self.deny,
            hosts: self.host.clone(),
            ..self.scope.selection()
        }
    }

    pub fn new_acls(&self) -> CommandResult<Vec<Acl>> {
        self.selection().new_acls().map_err(|mistake| {
            let advice = match mistake {
                AclMistake::Incomplete => ", as in `pollux acl create alice --producer --topic orders`",
                AclMistake::HostName => "; give --host an IP address or a network",
                AclMistake::NoOperation(_) => "; add --operation",
                AclMistake::PartialWildcard => "; write a prefix without it, and add --prefixed",
                _ => "",
            };
            CommandError::Usage(format!("{mistake}{advice}"))
        })
    }

    /// A command without arguments must not delete all ACLs.
    pub fn bounded(&self) -> CommandResult<AclSelection> {
        let selection = self.selection();
        if selection.principals.is_empty() && selection.resources.is_empty() {
            let text = "name a principal or a resource, as in `pollux acl delete alice --topic orders`";
            return Err(CommandError::Usage(text.to_owned()));
        }
        Ok(selection)
    }
}
