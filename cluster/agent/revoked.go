package agent

import (
	"os"
	"path/filepath"
	"strings"

	"carillon/internal/durable"
)

// revokedPath returns the file with the names of revoked certificates. A process that starts
// must know them: the first coordinator that answers may be a revoked one.
func (a *agent) revokedPath() string { return filepath.Join(a.cfg.Dir, "revoked") }

// loadRevoked loads the revoked names that this machine knew when it last ran.
func (a *agent) loadRevoked() {
	names, err := os.ReadFile(a.revokedPath())
	if a.identity != nil && err == nil {
		a.identity.AddRevoked(strings.Fields(string(names)))
	}
}

// addRevoked adds names that a coordinator has sent, and ends the connections to revoked
// coordinators.
func (a *agent) addRevoked(names []string) {
	if a.identity == nil {
		return
	}
	if a.identity.AddRevoked(names) {
		all := strings.Join(a.identity.RevokedNames(), "\n")
		if err := durable.WriteFile(a.revokedPath(), []byte(all+"\n"), 0o600); err != nil {
			a.log.Warn("cannot save the list of revoked certificates", "error", err)
		}
	}
	a.control.CloseRevoked(a.identity.Revoked)
}
