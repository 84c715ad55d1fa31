package agent

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"carillon/cluster/coordinator"
	"carillon/cluster/pki"
	"carillon/cluster/wire"
	"carillon/internal/timeouts"
)

// certDir returns the directory of the certificate that the machine got with a token.
func (a *agent) certDir() string { return filepath.Join(a.cfg.Dir, "tls") }

// hasExternalCert reports whether the user provides and renews the certificate.
func (a *agent) hasExternalCert() bool { return a.cfg.TLS != pki.Files{} }

// certFiles returns the files of the machine's certificate.
func (a *agent) certFiles() pki.Files {
	if a.hasExternalCert() {
		return a.cfg.TLS
	}
	return pki.FilesIn(a.certDir())
}

// loadIdentity returns the machine's certificate. It prefers the user's files, then a certificate from an earlier
// start, and otherwise requests one with the join token. Without any of these it returns nil, which works only on
// loopback.
func (a *agent) loadIdentity(ctx context.Context) (*pki.Identity, error) {
	if a.hasExternalCert() {
		return pki.Load(a.cfg.TLS)
	}

	dir := a.certDir()
	id, err := pki.Load(pki.FilesIn(dir))
	isForThisMachine := err == nil && id.Name().Name == a.cfg.Name && a.certMatchesToken()
	if !isForThisMachine && a.cfg.Token != "" {
		return a.requestIdentity(ctx)
	}

	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case !isForThisMachine:
		return nil, fmt.Errorf("%s: the certificate is for %s; get one for this machine with a token (carillon cluster ca token)",
			dir, id.Name())
	}

	a.identity = id // rejoin authenticates with it.
	if time.Now().Before(id.Expires()) {
		return id, nil
	}

	// Replace the expired certificate. id stays usable, because it reloads the new files by itself.
	err = a.rejoin(ctx)
	return id, err
}

// requestIdentity requests a new certificate with the join token, saves it, and loads it.
func (a *agent) requestIdentity(ctx context.Context) (*pki.Identity, error) {
	bundle, err := a.joinWithToken(ctx)
	if err != nil {
		return nil, err
	}
	if err := bundle.Save(a.certDir()); err != nil {
		return nil, err
	}

	a.log.Info("joined", "machine", a.cfg.Name)
	return pki.Load(pki.FilesIn(a.certDir()))
}

// certMatchesToken reports whether the certificate belongs to the token's cluster. Without a token, it returns true.
func (a *agent) certMatchesToken() bool {
	if a.cfg.Token == "" {
		return true
	}
	t, err := pki.ParseToken(a.cfg.Token)
	return err == nil && t.MatchesCA(pki.FilesIn(a.certDir()))
}

// joinWithToken requests a certificate with the token.
func (a *agent) joinWithToken(ctx context.Context) (pki.CertBundle, error) {
	t, err := pki.ParseToken(a.cfg.Token)
	if err != nil {
		return pki.CertBundle{}, err
	}

	// If the token is for a different cluster, the saved list of revoked certificates no longer applies.
	if !a.certMatchesToken() {
		_ = os.Remove(a.revokedPath())
	}
	return a.join(ctx, t.ClientTLS(), coordinator.JoinRequest{Token: a.cfg.Token})
}

// joinWithOldCert requests a certificate by proving that this machine owns the previous one.
func (a *agent) joinWithOldCert(ctx context.Context) (pki.CertBundle, error) {
	return a.join(ctx, a.identity.AnonymousTLS(), coordinator.JoinRequest{Cert: a.identity.Chain()})
}

// join requests a certificate over a connection without a client certificate. The private key never leaves the machine.
func (a *agent) join(ctx context.Context, tlsConfig *tls.Config, j coordinator.JoinRequest) (bundle pki.CertBundle, err error) {
	j.Machine = a.cfg.Name
	if j.Request, err = pki.CreateCertificateRequest(a.certDir()); err != nil {
		return bundle, err
	}

	c, err := wire.Dial(wire.ControlConfig{Coordinators: a.coordinators(), TLS: tlsConfig, Log: a.log})
	if err != nil {
		return bundle, err
	}
	defer c.Close()

	payload, err := json.Marshal(j)
	if err != nil {
		return bundle, err
	}
	answer, err := a.requestJoin(ctx, c, payload)
	if err != nil {
		return bundle, fmt.Errorf("join the cluster: %w", err)
	}
	err = json.Unmarshal(answer, &bundle)
	return bundle, err
}

// requestJoin repeats the join request until a coordinator accepts or refuses it, or ctx ends.
func (a *agent) requestJoin(ctx context.Context, c *wire.Control, payload []byte) ([]byte, error) {
	for {
		requestCtx, cancel := context.WithTimeoutCause(ctx, timeouts.Network, fmt.Errorf("no answer within %v", timeouts.Network))
		answer, err := c.Join(requestCtx, payload)
		cancel()
		if err == nil {
			return answer, nil
		}
		if wire.IsRemote(err) || ctx.Err() != nil {
			return nil, err
		}

		a.log.Warn("no coordinator answers; trying again", "error", err)
	}
}

const (
	// renewInterval is how often the agent renews its certificate, which is valid for much
	// longer.
	renewInterval = 24 * time.Hour
	// renewRetry is how long the agent waits after a failed renewal, and how long one attempt may take.
	renewRetry = 10 * time.Second
)

// renewLoop renews the certificate that the machine got with a join token: at the start, every day, and whenever no
// coordinator answers. Running nodes reload the certificate's files by themselves.
func (a *agent) renewLoop(ctx context.Context) {
	if a.identity == nil || a.hasExternalCert() {
		return
	}

	t := time.NewTicker(renewRetry)
	defer t.Stop()

	var renewed time.Time
	for {
		if renewalDue(time.Now(), renewed) || a.identity.IssuerRevoked() {
			switch err := a.renew(ctx); {
			case err == nil:
				renewed = time.Now()
			case wire.IsRemote(err): // If no coordinator answers at all, warnNoAnswer reports that.
				a.log.Warn("the certificate cannot be renewed; trying again", "error", err)
			}
		}

		select {
		case <-ctx.Done():
			return
		case <-a.unanswered:
			renewed = time.Time{}
		case <-t.C:
		}
	}
}

// renewalDue reports whether the certificate must be renewed. It compares wall-clock times, because timers
// stop while a machine sleeps. A renewal is also due if the clock was set back.
func renewalDue(now, renewed time.Time) bool {
	age := now.Round(0).Sub(renewed.Round(0))
	return age < 0 || age >= renewInterval
}

// renew renews the certificate over the agent's existing connection. If that fails, it falls back to rejoin.
func (a *agent) renew(ctx context.Context) error {
	renewCtx, cancelRenew := context.WithTimeout(ctx, renewRetry)
	defer cancelRenew()
	bundle, err := a.renewConnected(renewCtx)
	if err == nil {
		return bundle.SaveRenewed(a.certDir())
	}

	rejoinCtx, cancelRejoin := context.WithTimeout(ctx, renewRetry)
	defer cancelRejoin()
	return a.rejoin(rejoinCtx)
}

// rejoin renews a certificate with which the machine can no longer connect, such as an expired one. It authenticates
// with the old certificate's private key. If the coordinators refuse that, it uses the join token.
func (a *agent) rejoin(ctx context.Context) error {
	bundle, certErr := a.joinWithOldCert(ctx)
	if certErr == nil {
		return bundle.SaveRenewed(a.certDir())
	}

	wasRefused := wire.IsRemote(certErr)
	if !wasRefused || a.cfg.Token == "" {
		return certErr
	}

	bundle, tokenErr := a.joinWithToken(ctx)
	if tokenErr != nil {
		return errors.Join(certErr, tokenErr)
	}
	return bundle.SaveRenewed(a.certDir())
}

// renewConnected requests the next certificate over the agent's own connection.
func (a *agent) renewConnected(ctx context.Context) (bundle pki.CertBundle, err error) {
	if time.Now().After(a.identity.Expires()) {
		return bundle, errors.New("the certificate has expired")
	}

	request, err := pki.CreateCertificateRequest(a.certDir())
	if err != nil {
		return bundle, err
	}
	answer, err := a.control.Renew(ctx, a.cfg.Name, request)
	if err != nil {
		return bundle, err
	}
	err = json.Unmarshal(answer, &bundle)
	return bundle, err
}
