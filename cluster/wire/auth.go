package wire

import (
	"crypto/rand"
	"crypto/tls"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"carillon/cluster/pki"
	"carillon/internal/timeouts"
	"carillon/job"
)

// authenticator decides who may connect to a process's embedded NATS server, and on which subjects each client may
// send and receive. If identity is nil, the server listens only on loopback, and everything is allowed.
type authenticator struct {
	identity       *pki.Identity
	roles          []pki.Role // the roles that clients may have
	allowAnonymous bool       // whether clients without a certificate may connect

	// permissionsFor returns a client's permissions, or nil if it must not connect. client is the name in its
	// certificate, and connName is the unverified name that it has given its connection.
	permissionsFor func(client pki.Name, connName string) *server.Permissions

	secret     string // auth token with which this process connects to its own server
	userSuffix string // secret suffix of the NATS user names that Check assigns, so that clients cannot forge them
	srv        atomic.Pointer[server.Server]
	refusals   *refusals

	maxPerMachine int // a machine's connection limit; only tests change it

	anonymous atomic.Int32 // number of clients without a certificate that were admitted within anonymousTimeout
}

var _ server.Authentication = (*authenticator)(nil)

// Limits for clients without a certificate.
const (
	anonymousTimeout = timeouts.Network
	maxAnonymous     = 256
)

const (
	// maxConnections limits the clients of a process. Each costs some goroutines and
	// buffers.
	maxConnections = 4096
	// maxPerMachine limits one machine's connections, so that it cannot lock out the others.
	maxPerMachine = maxConnections / 4
)

// maxSubscriptions limits the subscriptions of a client, which needs only a few.
const maxSubscriptions = 4096

// configure sets a server's options for authentication.
func (a *authenticator) configure(o *server.Options) {
	a.secret = rand.Text()
	a.userSuffix = " " + rand.Text()
	a.maxPerMachine = maxPerMachine

	o.CustomClientAuthentication = a
	o.MaxConn = maxConnections
	o.MaxSubs = maxSubscriptions
	o.AuthTimeout = timeouts.Network.Seconds()

	if a.identity == nil {
		return
	}
	o.TLS = true
	o.TLSVerify = true
	o.TLSHandshakeFirst = true
	o.TLSTimeout = timeouts.Network.Seconds()
	o.TLSConfig = a.identity.ServerTLS(a.allowAnonymous, a.roles...)
}

// Check implements server.Authentication.
func (a *authenticator) Check(c server.ClientAuthentication) bool {
	opts := c.GetOpts()
	switch opts.Token {
	case a.secret:
		return true
	case a.secret + eventsSuffix:
		if srv := a.srv.Load(); srv != nil {
			c.RegisterUser(&server.User{Username: "events", Account: srv.SystemAccount()})
		}
		return true
	}

	if a.identity == nil {
		return true
	}

	client, hasCertificate := clientName(c.GetTLSConnectionState())
	granted := a.permissionsFor(client, opts.Name)
	hasValidName := checkSubjectToken("name", opts.Name) == nil
	authorized := granted != nil && hasValidName && (hasCertificate || a.allowAnonymous)

	// The certificate may have been revoked since the TLS handshake.
	revoked := hasCertificate && a.identity.Revoked(client)

	switch {
	case !authorized || revoked:
		a.refusals.add("unauthorized connections", c.RemoteAddress())
		return false
	case !hasCertificate:
		return a.admitAnonymous(c, granted)
	case a.hasTooMany(client):
		a.refusals.add("connections over a machine's limit", client)
		return false
	}

	c.RegisterUser(&server.User{Username: client.String() + a.userSuffix, Permissions: granted})
	return true
}

// hasTooMany reports whether the holder of a certificate has reached its connection limit.
func (a *authenticator) hasTooMany(client pki.Name) bool {
	srv := a.srv.Load()
	if srv == nil || srv.NumClients() < a.maxPerMachine {
		return false
	}

	n := 0
	for _, c := range connections(srv) {
		if c.AuthorizedUser == client.String()+a.userSuffix {
			n++
		}
	}
	return n >= a.maxPerMachine
}

// admitAnonymous accepts a client without a certificate for a short time.
func (a *authenticator) admitAnonymous(c server.ClientAuthentication, p *server.Permissions) bool {
	if a.anonymous.Add(1) > maxAnonymous {
		a.anonymous.Add(-1)
		a.refusals.add("connections without a certificate over the limit", c.RemoteAddress())
		return false
	}

	time.AfterFunc(anonymousTimeout, func() { a.anonymous.Add(-1) })
	c.RegisterUser(&server.User{Username: clientPrefix, Permissions: p, ConnectionDeadline: time.Now().Add(anonymousTimeout)})
	return true
}

// clientName returns the name in the peer's certificate. ok is false if there is no certificate with a valid name.
func clientName(s *tls.ConnectionState) (client pki.Name, ok bool) {
	if s == nil || len(s.PeerCertificates) == 0 {
		return pki.Name{}, false
	}
	client, err := pki.NameOf(s.PeerCertificates[0])
	return client, err == nil
}

// Refused returns how many connections and messages were refused so far.
func (a *authenticator) Refused() uint64 {
	n := a.refusals.total.Load()
	if a.identity != nil {
		n += a.identity.Refused()
	}
	return n
}

// closeRevoked closes the connections of clients whose certificates are revoked.
func (a *authenticator) closeRevoked(revoked func(pki.Name) bool) {
	for _, c := range connections(a.srv.Load()) {
		if n, ok := a.parseUser(c.AuthorizedUser); ok && revoked(n) {
			_ = a.srv.Load().DisconnectClientByID(c.Cid) // The connection may be closed already.
		}
	}
}

// parseUser extracts the certificate's name from a connection's NATS user name. Check sets the user name of each client
// with an accepted certificate to that name plus the secret a.userSuffix. A refused client keeps whatever user name it
// has sent, and could pose as someone else. But it cannot know the suffix, so ok is false for it.
func (a *authenticator) parseUser(user string) (_ pki.Name, ok bool) {
	name, ok := strings.CutSuffix(user, a.userSuffix)
	if !ok {
		return pki.Name{}, false
	}

	n, err := pki.ParseName(name)
	return n, err == nil
}

// eventsSuffix is appended to the auth token to connect to the server's system account, which receives events such
// as disconnects.
const eventsSuffix = "-events"

// permissions returns a client's permissions: the subjects on which it may send, and
// those on which it may receive besides its own inbox.
func permissions(connName string, publish, subscribe []string) *server.Permissions {
	return &server.Permissions{
		Publish:   &server.SubjectPermission{Allow: publish},
		Subscribe: &server.SubjectPermission{Allow: append(subscribe, inboxPrefix(connName)+".>")},
	}
}

// inboxPrefix returns the prefix of the NATS subjects on which a client receives replies.
func inboxPrefix(connName string) string { return "_INBOX." + connName }

// inboxOwner returns the id of the node whose inbox has the given subject.
func inboxOwner(subject string) job.NodeID {
	id, _, _ := strings.Cut(strings.TrimPrefix(subject, inboxPrefix("")), ".")
	return job.NodeID(id)
}

// misdirected is the log message for requests that are refused because their reply subject is not the sender's.
const misdirected = "requests whose answer would go to another process"

// respond replies to a request, but only if its reply subject is in the sender's own inbox. NATS permissions do not
// restrict reply subjects, so a client could otherwise make this process publish on any subject.
func (a *authenticator) respond(m *nats.Msg, from string, answer []byte) {
	if !strings.HasPrefix(m.Reply, inboxPrefix(from)) || strings.ContainsAny(m.Reply, "*>") {
		a.refusals.add(misdirected, from)
		return
	}
	_ = m.Respond(answer) // If the answer is lost, the sender tries again.
}

// canActAs reports whether the holder of a certificate may use a node id. For example, the certificate node/gpu1
// allows ids with the name "gpu1", and with device names such as "gpu1:0".
func canActAs(client pki.Name, id job.NodeID) bool {
	name := id.Name()
	isOwnName := name == client.Name || strings.HasPrefix(name, client.Name+DeviceSeparator)
	return client.Role == pki.Node && isOwnName && checkSubjectToken("node id", string(id)) == nil
}

// DeviceSeparator separates the machine's name from the device's number in node names.
const DeviceSeparator = ":"

// MachineOf returns the machine in a node's name, such as "gpu1" for "gpu1:0".
func MachineOf(node string) string {
	machine, _, _ := strings.Cut(node, DeviceSeparator)
	return machine
}

// clientPrefix is the prefix of the names of clients that are not nodes. No node's name begins with it.
const clientPrefix = "~"

// tlsOptions returns a client's TLS options; none if cfg is nil. check, if not nil, also checks
// the server's certificate.
func tlsOptions(cfg *tls.Config, check func(tls.ConnectionState) error) []nats.Option {
	if cfg == nil {
		return nil
	}

	if check == nil {
		return []nats.Option{nats.Secure(cfg), nats.TLSHandshakeFirst()}
	}

	verifyTrust := cfg.VerifyConnection
	withCheck := cfg.Clone()
	withCheck.VerifyConnection = func(s tls.ConnectionState) error {
		if err := verifyTrust(s); err != nil {
			return err
		}
		return check(s)
	}
	return []nats.Option{nats.Secure(withCheck), nats.TLSHandshakeFirst()}
}
