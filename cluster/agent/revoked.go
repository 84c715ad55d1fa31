package agent

import (
	"os"
	"path/filepath"
	"strings"

	"carillon/internal/durable"
)

// revokedPath returns the file that lists the revoked certificates. The list must survive a restart, or the agent
// could connect to a revoked coordinator before it learns of the revocation.
func (a *agent) revokedPath() string { return filepath.Join(a.cfg.Dir, "revoked") }

// loadRevoked loads the names of the revoked certificates that the agent saved when it last ran.
func (a *agent) loadRevoked() {
	names, err := os.ReadFile(a.revokedPath())
	if a.identity != nil && err == nil {
		a.identity.AddRevoked(strings.Fields(string(names)))
	}
}

// addRevoked adds certificate names from a coordinator's reply to the revocation list, and saves the list if it has
// changed. It then closes the connections to revoked coordinators.
func (a *agent) addRevoked(names []string) {
	if a.identity == nil {
		return
	}

	changed := a.identity.AddRevoked(names)
	if changed {
		all := strings.Join(a.identity.RevokedNames(), "\n")
		if err := durable.WriteFile(a.revokedPath(), []byte(all+"\n"), 0o600); err != nil {
			a.log.Warn("cannot save the list of revoked certificates", "error", err)
		}
	}
	a.control.CloseRevoked(a.identity.Revoked)
}
