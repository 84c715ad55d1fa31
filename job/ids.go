package job

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
)

// ID names a job. In a cluster it is usually NAME@OWNER, so that two people can use one name.
type ID string

// idPattern restricts ids, which are part of NATS subjects, store keys and paths.
var idPattern = regexp.MustCompile(`^([a-z0-9][a-z0-9-]{0,62})(?:@([A-Za-z0-9][A-Za-z0-9_.-]{0,62}))?$`)

// Split returns the id's name and its owner, which may be "". Both are "" if the id is not valid.
func (id ID) Split() (name ID, owner string) {
	if m := idPattern.FindStringSubmatch(string(id)); m != nil {
		return ID(m[1]), m[2]
	}
	return "", ""
}

// OwnedBy adds an owner to an id that has none.
func (id ID) OwnedBy(owner string) ID {
	if owner == "" || strings.Contains(string(id), "@") {
		return id
	}
	return id + "@" + ID(owner)
}

// NodeID names one process of a node. It consists of the node's name and 64 random bits that change at each
// start, so an old roster never includes a restarted node.
type NodeID string

// NewNodeID returns the id of a node that starts now.
func NewNodeID(name string) NodeID {
	var b [8]byte
	rand.Read(b[:]) // never fails (crypto/rand)
	return NodeID(name + "-" + hex.EncodeToString(b[:]))
}

// Name returns the node's name without the random bits.
func (n NodeID) Name() string {
	name, _, _ := strings.CutLast(string(n), "-")
	return name
}

// RosterNumber identifies and orders a job's rosters. Incarnation increases whenever a new ledger takes over the
// job, and is compared before Count. So a new ledger's rosters always come after those of an old one
// (cluster/PROTOCOL.md#v5-a-new-ledger-counts-higher).
type RosterNumber struct {
	Incarnation uint32 `json:"incarnation"`
	Count       uint32 `json:"count"`
}

// Less reports whether n comes before o.
func (n RosterNumber) Less(o RosterNumber) bool {
	if n.Incarnation != o.Incarnation {
		return n.Incarnation < o.Incarnation
	}
	return n.Count < o.Count
}

// IsZero reports whether n is unset; no roster has the number 0.0.
func (n RosterNumber) IsZero() bool { return n == RosterNumber{} }

func (n RosterNumber) String() string { return fmt.Sprintf("%d.%d", n.Incarnation, n.Count) }

// Location says where in a run something happened: job, roster, number of finished steps and
// node. Errors and log lines carry it.
type Location struct {
	Job    ID
	Roster RosterNumber
	Step   uint64
	Node   NodeID
}

// The keys of a Location in log lines.
const (
	LogAt     = "at"
	LogJob    = "job"
	LogRoster = "roster"
	LogStep   = "step"
	LogNode   = "node"
)

func (l Location) String() string {
	return fmt.Sprintf("job %s roster %v step %d node %s", l.Job, l.Roster, l.Step, l.Node)
}

// LogValue logs the four fields separately.
func (l Location) LogValue() slog.Value {
	return slog.GroupValue(
		slog.String(LogJob, string(l.Job)),
		slog.String(LogRoster, l.Roster.String()),
		slog.Uint64(LogStep, l.Step),
		slog.String(LogNode, string(l.Node)),
	)
}

// locationError is an error with the location where it happened.
type locationError struct {
	at  Location
	op  string
	err error
}

func (e *locationError) Error() string { return fmt.Sprintf("%v: %s: %v", e.at, e.op, e.err) }
func (e *locationError) Unwrap() error { return e.err }

// Wrap adds the location and the failed operation to err, unless err is nil or has a
// location already.
func (l Location) Wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	if _, located := errors.AsType[*locationError](err); located {
		return err
	}
	return &locationError{at: l, op: op, err: err}
}

var notInID = regexp.MustCompile(`[^a-z0-9-]+`)

// IDFor turns any text into a valid job name, by replacing invalid characters and truncating it.
func IDFor(text string) ID {
	const maxLength = 63

	id := notInID.ReplaceAllString(strings.ToLower(text), "-")
	id = strings.Trim(id, "-")
	if len(id) > maxLength {
		id = strings.Trim(id[:maxLength], "-")
	}
	return ID(cmp.Or(id, "job"))
}

// IsSHA256 reports whether text is a SHA-256 in lower-case hex.
func IsSHA256(text string) bool {
	b, err := hex.DecodeString(text)
	return err == nil && len(b) == sha256.Size && text == strings.ToLower(text)
}
