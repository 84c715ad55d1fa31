package bundle

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"carillon/cluster/pki"
	"carillon/internal/durable"
)

// coordinatorsFile lies beside a user's certificate, and has the coordinators' addresses, separated by commas.
const coordinatorsFile = "coordinators"

// people returns the names in the certificates of the users and the administrators.
func (m Members) people() (all []pki.Name) {
	for _, name := range m.Users {
		all = append(all, pki.Name{Role: pki.User, Name: name})
	}
	for _, name := range m.Admins {
		all = append(all, pki.Name{Role: pki.Admin, Name: name})
	}
	return all
}

func (c cluster) writeUser(dir string, authority *pki.Authority, person pki.Name) error {
	if err := authority.Issue(person, authority.ValidityFor(person.Role), dir); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, coordinatorsFile), []byte(strings.Join(c.Coordinators, ",")+"\n"), 0o644)
}

// Coordinators returns the addresses in a user's bundle, separated by commas. It returns "" if dir has only a certificate.
func Coordinators(dir string) (string, error) {
	text, err := os.ReadFile(filepath.Join(dir, coordinatorsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(text)), err
}
