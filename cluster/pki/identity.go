package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// ErrRefused is wrapped by every error of a certificate check.
var ErrRefused = errors.New("certificate refused")

// Identity holds the certificates and the key of one process. It is safe for concurrent use.
type Identity struct {
	files Files
	clock clock

	refused atomic.Uint64

	mu        sync.Mutex // guards the fields below
	checkedAt time.Time
	modTimes  [3]time.Time // modification times of the CA, certificate and key files when they were last read
	roots     *x509.CertPool
	cert      *tls.Certificate
	name      Name
	revoked   map[string]bool // key: "role/name"
}

// Files are the paths of an identity's PEM files.
type Files struct {
	CA   string // certificates of the CAs to trust
	Cert string // own certificate chain
	Key  string
}

// FilesIn returns the paths of ca.crt, tls.crt and tls.key in dir.
func FilesIn(dir string) Files {
	return Files{
		CA:   filepath.Join(dir, CAFile),
		Cert: filepath.Join(dir, CertFile),
		Key:  filepath.Join(dir, KeyFile),
	}
}

// Load reads an identity from its files.
func Load(f Files) (*Identity, error) {
	id := &Identity{files: f, revoked: map[string]bool{}}
	err := id.reload()
	return id, err
}

// Files returns the files that the identity is read from.
func (id *Identity) Files() Files { return id.files }

// Name returns the role and name in this process's certificate.
func (id *Identity) Name() Name {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.name
}

// Expires returns when this process's certificate expires.
func (id *Identity) Expires() time.Time {
	_, cert := id.current()
	return cert.Leaf.NotAfter
}

// IssuerRevoked reports whether the coordinator that issued this process's certificate was revoked. If so, other
// processes refuse the certificate, and it must be replaced.
func (id *Identity) IssuerRevoked() bool {
	_, cert := id.current()
	issuers := cert.Certificate[1:] // The chain begins with the leaf.
	for _, der := range issuers {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			continue
		}
		if id.isRevokedIssuer(c) {
			return true
		}
	}
	return false
}

// Refused returns how many connections were refused because of their certificates.
func (id *Identity) Refused() uint64 { return id.refused.Load() }

// AddRevoked adds names ("role/name") to the revocation list, and reports whether any of them is new. The list only
// grows, because names may come from a coordinator whose own list is out of date.
func (id *Identity) AddRevoked(names []string) (isNew bool) {
	id.mu.Lock()
	defer id.mu.Unlock()
	for _, n := range names {
		isNew = isNew || !id.revoked[n]
		id.revoked[n] = true
	}
	return isNew
}

// RevokedNames returns the revoked names, sorted.
func (id *Identity) RevokedNames() []string {
	id.mu.Lock()
	defer id.mu.Unlock()
	return slices.Sorted(maps.Keys(id.revoked))
}

// Revoked reports whether a name is revoked.
func (id *Identity) Revoked(n Name) bool {
	id.mu.Lock()
	defer id.mu.Unlock()
	return id.revoked[n.String()]
}

// ServerTLS returns the configuration of a server whose clients need a certificate with one
// of the roles. With allowNoCert, clients without a certificate may connect too, and the
// caller must restrict what they can do.
func (id *Identity) ServerTLS(allowNoCert bool, roles ...Role) *tls.Config {
	auth := tls.RequireAnyClientCert
	if allowNoCert {
		auth = tls.RequestClientCert
	}

	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		ClientAuth: auth,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			_, cert := id.current()
			return cert, nil
		},
		VerifyConnection: func(s tls.ConnectionState) error {
			if allowNoCert && len(s.PeerCertificates) == 0 {
				return nil
			}
			return id.verify(s.PeerCertificates, roles)
		},
	}
}

// ClientTLS returns the configuration of a client whose server must have one of the roles.
// The server's host name is not checked: machines come and go, so certificates contain no host names.
func (id *Identity) ClientTLS(roles ...Role) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // VerifyConnection checks the certificate instead.
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			_, cert := id.current()
			return cert, nil
		},
		VerifyConnection: func(s tls.ConnectionState) error { return id.verify(s.PeerCertificates, roles) },
	}
}

// verify checks that a peer's certificate chain is valid now. A failure is counted for Refused, and wraps ErrRefused.
func (id *Identity) verify(chain []*x509.Certificate, roles []Role) error {
	_, err := id.check(chain, roles, id.clock.now())
	if err != nil {
		return id.refuse(err)
	}
	return nil
}

// refuse counts a refused certificate, and wraps the reason in ErrRefused.
func (id *Identity) refuse(reason error) error {
	id.refused.Add(1)
	return fmt.Errorf("%w: %w", ErrRefused, reason)
}

// check verifies a certificate chain, and returns the name in its leaf. The chain must be signed by a trusted CA,
// and be valid at the given time. The name must have one of the roles. Neither the name nor its issuer may be revoked.
func (id *Identity) check(chain []*x509.Certificate, roles []Role, at time.Time) (Name, error) {
	roots, _ := id.current()
	name, err := verifyChain(chain, roots, at)
	if err != nil {
		return name, err
	}

	switch {
	case !slices.Contains(roles, name.Role):
		return name, fmt.Errorf("%s must not connect here; allowed roles: %v", name, roles)
	case id.Revoked(name):
		return name, fmt.Errorf("%s is revoked", name)
	case slices.ContainsFunc(chain[1:], id.isRevokedIssuer):
		return name, fmt.Errorf("%s has a certificate from a revoked coordinator", name)
	}
	return name, nil
}

// isRevokedIssuer reports whether a certificate is the intermediate CA of a revoked coordinator.
func (id *Identity) isRevokedIssuer(c *x509.Certificate) bool {
	n, err := NameOf(c)
	if err != nil {
		return false
	}
	return n.Role == issuer && id.Revoked(Name{Role: Coordinator, Name: n.Name})
}

func verifyChain(chain []*x509.Certificate, roots *x509.CertPool, at time.Time) (Name, error) {
	if len(chain) == 0 {
		return Name{}, errors.New("the peer sent none")
	}

	if expires := chain[0].NotAfter; at.After(expires) {
		owner, err := verifyChain(chain, roots, expires)
		if err != nil {
			return Name{}, err
		}
		return Name{}, &ExpiredError{Owner: owner, Expires: expires}
	}

	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}

	opts := x509.VerifyOptions{
		Roots:         roots,
		Intermediates: intermediates,
		CurrentTime:   at,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if _, err := chain[0].Verify(opts); err != nil {
		return Name{}, err
	}
	return NameOf(chain[0])
}

// reloadInterval is how often the files are checked for changes.
const reloadInterval = time.Second

// current returns the trusted CAs and this process's certificate. It first reloads the files if they have changed.
func (id *Identity) current() (*x509.CertPool, *tls.Certificate) {
	id.mu.Lock()
	due := time.Since(id.checkedAt) >= reloadInterval
	id.mu.Unlock()

	if due {
		_ = id.reload() // After an error, the old content stays in use.
	}

	id.mu.Lock()
	defer id.mu.Unlock()
	return id.roots, id.cert
}

// reload reads the files if one of them has changed.
func (id *Identity) reload() error {
	modTimes, err := id.readModTimes()

	// Record a failed check too, so that missing files are not polled more often than reloadInterval.
	id.mu.Lock()
	id.checkedAt = time.Now()
	unchanged := modTimes == id.modTimes
	id.mu.Unlock()

	if err != nil {
		return err
	}
	if unchanged {
		return nil
	}

	certs, err := readCerts(id.files.CA)
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	for _, c := range certs {
		roots.AddCert(c)
	}

	cert, err := tls.LoadX509KeyPair(id.files.Cert, id.files.Key)
	if err != nil {
		return fmt.Errorf("%s and %s: %w", id.files.Cert, id.files.Key, err)
	}
	name, err := NameOf(cert.Leaf)
	if err != nil {
		return fmt.Errorf("%s: %w", id.files.Cert, err)
	}

	id.mu.Lock()
	defer id.mu.Unlock()
	id.modTimes = modTimes
	id.roots = roots
	id.cert = &cert
	id.name = name
	return nil
}

func (id *Identity) readModTimes() (times [3]time.Time, err error) {
	for i, path := range []string{id.files.CA, id.files.Cert, id.files.Key} {
		info, err := os.Stat(path)
		if err != nil {
			return times, err
		}
		times[i] = info.ModTime()
	}
	return times, nil
}
