// Package api defines the requests that users send to a cluster, and the answers. Package client sends them, and the coordinators
// answer them. All payloads are JSON.
package api

// These verbs name the read-only requests. Their comments have the form "request -> reply". Every coordinator
// answers VerbMetrics and VerbLostLogs. Only the leader answers the others.
const (
	VerbStatus   = "status"   // a job's id as JSON, or nothing for the oldest job that has not ended -> Status
	VerbJobs     = "jobs"     // -> []JobSummary
	VerbMachines = "machines" // MachinesRequest -> []Machine
	VerbCluster  = "cluster"  // -> ClusterStatus
	VerbAudit    = "audit"    // -> []ledger.Action
	VerbMetrics  = "metrics"  // MetricsRequest -> the lines of metrics.jsonl that this coordinator wrote as leader
	VerbLostLogs = "lost"     // a job's id as JSON -> []LostLog
)

// VerbImport makes the leader copy a file from the Hugging Face Hub into the store, or asks how far it has got: ImportRequest ->
// ImportStatus. It changes nothing in the ledger, and may be repeated.
const VerbImport = "import"

// These verbs name the orders: the requests that change something. Their comments give the JSON payload. Only the
// leader answers them, and all are idempotent.
const (
	VerbSubmit  = "submit"  // wire.JobInfo
	VerbStop    = "stop"    // StopRequest
	VerbUpdate  = "update"  // UpdateRequest
	VerbRetry   = "retry"   // the id of a job that has failed or was stopped
	VerbForget  = "forget"  // the id of a job that has ended
	VerbRestore = "restore" // the id of a job that the sender is about to roll back in the store
	VerbDrain   = "drain"   // a machine's name
	VerbClear   = "clear"   // a machine's name
	VerbLimit   = "limit"   // ledger.LimitsUpdate
	VerbRemove  = "remove"  // a coordinator's id (ClusterStatus.CoordinatorID)
	VerbRevoke  = "revoke"  // a certificate's ROLE/NAME, or token/ID for a join token
)

// TokenPrefix marks a join token in the payload of VerbRevoke, as in "token/ID".
const TokenPrefix = "token/"
