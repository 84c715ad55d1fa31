package ssh

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"carillon/cluster/client"
	"carillon/cluster/daemon"
	"carillon/cluster/pki"
	"carillon/internal/durable"
	"carillon/job"
)

// state is what this machine must know to attach to a cluster. It is stored with the cluster's keys, in a directory that is private
// to the user. That is not the run's directory, which users copy and publish.
type state struct {
	Instance     daemon.Instance `json:"instance"` // the current one, or the last one if there are no Coordinators
	Port         int             `json:"port"`
	MaxWait      time.Duration   `json:"max_wait"`
	Coordinators []voter         `json:"coordinators"`
	Hosts        []*hostState    `json:"hosts"`     // in the order of the host file
	IsObsolete   bool            `json:"obsolete"`  // whether the coordinators must be replaced
	MayHaveJob   bool            `json:"submitted"` // whether the job was sent to these coordinators

	dir  string
	lock *flock.Flock
}

// voter is a coordinator of the current instance.
type voter struct {
	Machine string `json:"machine"`
	Address string `json:"address"` // host:port
}

const (
	stateFile = "state.json"

	// certLifetime is how long the certificates of an instance are valid.
	certLifetime = 365 * 24 * time.Hour
)

// clusterName returns a file name that identifies a job's cluster. Jobs are named by their store and their ID.
func clusterName(store string, id job.ID) string {
	return fmt.Sprintf("%s-%.4x", id, sha256.Sum256([]byte(store)))
}

// dirPrefix begins the name of the cluster's directory on each host.
func (c Config) dirPrefix() string { return daemon.DirPrefix + clusterName(c.Store, c.Job) + "-" }

// stateDir returns the directory of a cluster's state. A cluster in the foreground ends with this process, so its directory is temporary.
func (c Config) stateDir() (string, error) {
	if c.Runner.NeedsForeground() {
		return os.MkdirTemp("", "carillon-launch-")
	}

	base := os.Getenv("XDG_STATE_HOME")
	if !filepath.IsAbs(base) {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("%w; set XDG_STATE_HOME to a directory for the cluster's keys", err)
		}
		base = filepath.Join(home, ".local", "state")
	}

	dir := filepath.Join(base, "carillon", "launch", clusterName(c.Store, c.Job))
	return dir, durable.MkdirAll(dir, 0o700)
}

// openState locks and reads the state of a job's cluster. If there is none, it returns that of a new cluster.
func openState(cfg Config) (*state, error) {
	dir, err := cfg.stateDir()
	if err != nil {
		return nil, err
	}

	s := &state{dir: dir, lock: flock.New(filepath.Join(dir, "lock"))}
	isLocked, err := s.lock.TryLock()
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	if !isLocked {
		return nil, fmt.Errorf("another launch on this machine is attached to job %s", cfg.Job)
	}

	path := filepath.Join(dir, stateFile)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		s.Instance.Series = rand.Text()
		return s, nil
	}
	if err == nil {
		err = json.Unmarshal(text, s)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w; remove its directory to start a new cluster", path, err), s.lock.Close())
	}
	return s, nil
}

func (s *state) save() error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(s.dir, stateFile), text, 0o600)
}

// keyPath returns a path among the keys of an instance.
func (s *state) keyPath(instance int, name string) string {
	return filepath.Join(s.dir, fmt.Sprint("keys-", instance), name)
}

// nextInstance creates the keys of new coordinators, and saves them as the current ones. Each instance has its own certificate
// authority, so that the processes of an earlier one cannot connect to it.
func (s *state) nextInstance(port int, maxWait time.Duration, coordinators []*hostState) error {
	previous := s.Instance.Number
	next := previous + 1

	// A crash may have left these keys half written.
	if err := os.RemoveAll(s.keyPath(next, "")); err != nil {
		return err
	}
	if err := pki.Init(s.keyPath(next, "ca")); err != nil {
		return err
	}
	authority, err := pki.OpenAuthority(s.keyPath(next, "ca"))
	if err != nil {
		return err
	}
	if err := authority.Issue(pki.Name{Role: pki.Admin, Name: "launch"}, certLifetime, s.keyPath(next, "admin")); err != nil {
		return err
	}

	var voters []voter
	for _, m := range coordinators {
		name := pki.Name{Role: pki.Coordinator, Name: m.Machine}
		if err := authority.Issue(name, certLifetime, s.keyPath(next, name.String())); err != nil {
			return err
		}
		voters = append(voters, voter{Machine: m.Machine, Address: m.Host.publicAddress(port, coordinatorPort)})
	}

	s.Instance.Number = next
	s.Port = port
	s.Coordinators = voters
	s.IsObsolete = false
	s.MayHaveJob = false
	s.MaxWait = maxWait
	if err := s.save(); err != nil {
		return err
	}
	return os.RemoveAll(s.keyPath(previous, ""))
}

func (s *state) isCoordinator(m *hostState) bool {
	return slices.ContainsFunc(s.Coordinators, func(c voter) bool { return c.Machine == m.Machine })
}

// isStandby reports whether a host has nothing to run, because it does not train, and others are the coordinators.
func (s *state) isStandby(m *hostState) bool { return !m.trains() && !s.isCoordinator(m) }

// addresses returns the coordinators' addresses, as host:port.
func (s *state) addresses() (all []string) {
	for _, c := range s.Coordinators {
		all = append(all, c.Address)
	}
	return all
}

// dial starts to connect to the coordinators.
func (s *state) dial() (*client.Client, error) {
	admin := pki.FilesIn(s.keyPath(s.Instance.Number, "admin"))
	return client.Target{Coordinators: strings.Join(s.addresses(), ","), User: &admin}.Dial()
}

// coordinatorFiles returns the content of a coordinator's certificates and keys, by file name.
func (s *state) coordinatorFiles(m *hostState) (map[string][]byte, error) {
	dir := s.keyPath(s.Instance.Number, pki.Name{Role: pki.Coordinator, Name: m.Machine}.String())
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	files := map[string][]byte{}
	for _, entry := range entries {
		if files[entry.Name()], err = os.ReadFile(filepath.Join(dir, entry.Name())); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// tokenLifetime is how long a host has to join, once its daemon was started.
const tokenLifetime = 10 * time.Minute

// issueToken returns a join token for one use. The leader checks its expiry, and the leader's clock may be ahead of this machine's.
func (s *state) issueToken() (string, error) {
	authority, err := pki.OpenAuthority(s.keyPath(s.Instance.Number, "ca"))
	if err != nil {
		return "", err
	}

	var ahead time.Duration
	for _, m := range s.Hosts {
		if s.isCoordinator(m) {
			ahead = max(ahead, m.clockAhead)
		}
	}
	return authority.IssueToken(s.addresses(), tokenLifetime+ahead, 1)
}
