//! `pollux acl`.

mod selection;

use super::context::{Context, counted};
use admin_client::Acl;
use selection::{Scope, Selection};
use terminal::{CommandError, CommandResult, Confirmation, Page, Table, note};

#[derive(clap::Args, Debug)]
pub struct AclArgs {
    #[command(subcommand)]
    command: AclCommand,
    #[command(flatten)]
    context: Context,
}

#[derive(clap::Subcommand, Debug)]
enum AclCommand {
    /// List all ACLs, or those that apply to a principal or a resource, also through a prefix or '*'.
    #[command(after_help = "Examples:
  pollux acl list
  pollux acl list alice
  pollux acl list --topic orders")]
    List(Scope),
    /// Allow or deny operations.
    #[command(after_help = "Examples:
  pollux acl create shop --producer --topic orders
  pollux acl create billing --consumer --topic orders --group billing
  pollux acl create alice --operation all --topic team-a. --group team-a. --prefixed
  pollux acl create monitor --operation describe --cluster --topic '*' --group '*'
  pollux acl create '*' --deny --operation delete --topic orders")]
    Create(Selection),
    /// Delete the ACLs that have exactly these names. Leave out an option to match all its values.
    #[command(after_help = "Examples:
  pollux acl delete shop --producer --topic orders
  pollux acl delete alice                          # all that she is allowed
  pollux acl delete --deny --topic orders --dry-run")]
    Delete(Delete),
}

#[derive(clap::Args, Debug)]
struct Delete {
    #[command(flatten)]
    selection: Selection,
    /// Only show the ACLs that would be deleted.
    #[arg(long)]
    dry_run: bool,
    /// Succeed if no ACL matches.
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(serde::Serialize)]
struct DeletedAcls<'a> {
    acls: &'a [Acl],
    dry_run: bool,
}

impl AclArgs {
    pub fn run(mut self) -> CommandResult {
        let context = &mut self.context;
        match self.command {
            AclCommand::List(scope) => {
                let scope = scope.selection();
                let acls = find(context, &|acl| scope.is_touched_by(acl))?;
                context.output.show(&acls, |page| add_table(page, &acls))
            }
            AclCommand::Create(selection) => {
                let acls = selection.new_acls()?;
                context.work("Creating the ACLs", |cluster| admin_client::add_acls(cluster, &acls))?;
                context.output.show(&acls, |page| report(page, "Created", &acls))
            }
            AclCommand::Delete(delete) => delete.run(context),
        }
    }
}

impl Delete {
    /// Deletes the very ACLs that it has shown, even if more match by then.
    fn run(self, context: &mut Context) -> CommandResult {
        let selection = self.selection.bounded()?;
        let acls = find(context, &|acl| selection.matches(acl))?;
        let result = DeletedAcls { acls: &acls, dry_run: self.dry_run };
        if self.dry_run {
            return context.output.show(&result, |page| report(page, "Would delete", &acls));
        }
        if !acls.is_empty() {
            self.confirmation.preview(table(&acls))?;
            context.confirm(self.confirmation, &format!("Delete {}?", counted(acls.len(), "ACL")))?;
            let outcome = context.work("Deleting the ACLs", |cluster| admin_client::remove_acls(cluster, &acls));
            outcome.map_err(|error| error.with_advice("`pollux acl list` shows which ACLs are left"))?;
        } else if !self.if_exists {
            let text = "no ACL matches; see `pollux acl list`, and add --prefixed or --deny for such ACLs";
            return Err(CommandError::Failed(text.to_owned()));
        }
        context.output.show(&result, |page| report(page, "Deleted", &acls))
    }
}

fn find(context: &mut Context, is_wanted: &dyn Fn(&Acl) -> bool) -> CommandResult<Vec<Acl>> {
    Ok(context.work("Reading the ACLs", admin_client::list_acls)?.into_iter().filter(is_wanted).collect())
}

fn report(page: &mut Page, verb: &str, acls: &[Acl]) {
    page.line(&format!("{verb} {}.", counted(acls.len(), "ACL")));
    add_table(page, acls);
}

fn add_table(page: &mut Page, acls: &[Acl]) {
    if acls.is_empty() { note("No ACL matches.") } else { page.table(table(acls)) }
}

fn table(acls: &[Acl]) -> Table {
    let mut table = Table::new(&["PRINCIPAL", "PERMISSION", "OPERATION", "RESOURCE", "NAME", "PATTERN", "HOST"]);
    for acl in acls {
        table.row(&[
            &acl.principal,
            &acl.permission.name(),
            &acl.operation.name(),
            &acl.resource_type.name(),
            &acl.resource_name,
            &acl.pattern.name(),
            &acl.host,
        ]);
    }
    table
}
