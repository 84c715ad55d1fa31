package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// Role is what the holder of a certificate is allowed to do.
type Role string

// The roles.
const (
	Coordinator Role = "coordinator" // votes, leads, certifies nodes
	Node        Role = "node"        // trains
	User        Role = "user"        // submits jobs, and changes its own jobs
	Server      Role = "server"      // `carillon serve`: submits and changes any job, on behalf of its API users
	Admin       Role = "admin"       // changes any job, drains nodes, revokes certificates, removes coordinators
	issuer      Role = "issuer"      // signs nodes' certificates; never connects
)

// UserRoles are the roles of a cluster's clients, as opposed to its coordinators and nodes.
var UserRoles = []Role{User, Server, Admin}

// Name identifies the holder of a certificate.
type Name struct {
	Role Role
	Name string
}

// String returns the name as ParseName reads it, such as "node/n1".
func (n Name) String() string { return string(n.Role) + "/" + n.Name }

// trustDomain is the suffix of the host in a certificate's URI, as in spiffe://node.carillon/n1.
const trustDomain = ".carillon"

func (n Name) uri() *url.URL {
	return &url.URL{Scheme: "spiffe", Host: string(n.Role) + trustDomain, Path: "/" + n.Name}
}

// plainName matches names that can be used in NATS subjects, ids and paths.
var plainName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`)

// CheckName returns an error if name cannot be the name of a machine.
func CheckName(name string) error {
	if !plainName.MatchString(name) {
		return fmt.Errorf("name %q: expected up to 63 letters, digits, - and _, beginning with a letter or digit", name)
	}
	return nil
}

// userName is like plainName, but also allows dots, as in john.doe. Package wire escapes them in NATS subjects.
var userName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_.-]{0,62}$`)

// CheckUserName returns an error if name cannot be the name of a user.
func CheckUserName(name string) error {
	if !userName.MatchString(name) {
		return fmt.Errorf("name %q: expected up to 63 letters, digits, dots, - and _, beginning with a letter or digit", name)
	}
	return nil
}

// check returns an error if the name is not valid for its role.
func (n Name) check() error {
	if slices.Contains(UserRoles, n.Role) {
		return CheckUserName(n.Name)
	}
	return CheckName(n.Name)
}

// ParseName parses a name such as "node/n1".
func ParseName(s string) (Name, error) {
	role, name, ok := strings.Cut(s, "/")
	n := Name{Role: Role(role), Name: name}
	isKnownRole := n.Role == Coordinator || n.Role == Node || slices.Contains(UserRoles, n.Role)
	if !ok || !isKnownRole {
		return Name{}, fmt.Errorf("%q: expected coordinator/NAME, node/NAME, user/NAME, server/NAME or admin/NAME", s)
	}
	return n, n.check()
}

// NameOf returns the name in a certificate's URI.
func NameOf(cert *x509.Certificate) (Name, error) {
	for _, u := range cert.URIs {
		role, isOurDomain := strings.CutSuffix(u.Host, trustDomain)
		if u.Scheme != "spiffe" || !isOurDomain {
			continue
		}

		n := Name{Role: Role(role), Name: strings.TrimPrefix(u.Path, "/")}
		switch n.Role {
		case Coordinator, Node, User, Server, Admin, issuer:
			return n, n.check()
		default:
			return Name{}, fmt.Errorf("certificate: unknown role in its URI %s; expected coordinator, node, user, server or admin", u)
		}
	}
	return Name{}, errors.New("certificate: no URI of the form spiffe://ROLE.carillon/NAME")
}
