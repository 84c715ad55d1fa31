package bundle

import (
	"bytes"
	"cmp"
	"embed"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"
	"time"

	"carillon/cluster/pki"
	"carillon/internal/durable"
	"carillon/objstore/open"
)

// tokenValidity is the time in which a node's bundle must be installed. The node then renews its certificate by itself.
const tokenValidity = 7 * 24 * time.Hour

//go:embed templates
var templates embed.FS

// hostValues fill the templates.
type hostValues struct {
	Host   string
	Name   string
	Roles  []pki.Role
	Join   string
	Store  string
	Folder string // the store's path, if the store is a directory
}

// machineName returns a host's name in the cluster: gpu1 for gpu1.example.com, and 10-0-0-1 for 10.0.0.1.
func machineName(host string) string {
	if net.ParseIP(host) != nil {
		return strings.NewReplacer(".", "-", ":", "-").Replace(host)
	}

	name, _, _ := strings.Cut(host, ".")
	return name
}

// writeHost writes the secrets, the environment file and the systemd unit for each role of a host, and an install script.
func (c cluster) writeHost(dir string, authority *pki.Authority, host string) error {
	values := hostValues{
		Host:  host,
		Name:  machineName(host),
		Join:  strings.Join(c.Coordinators, ","),
		Store: c.Store,
	}
	if open.IsLocal(c.Store) {
		values.Folder = c.Store
	}

	if slices.Contains(c.Coordinators, host) {
		name := pki.Name{Role: pki.Coordinator, Name: values.Name}
		if err := authority.Issue(name, authority.ValidityFor(name.Role), filepath.Join(dir, string(pki.Coordinator))); err != nil {
			return err
		}
		values.Roles = append(values.Roles, pki.Coordinator)
	}

	if slices.Contains(c.Nodes, host) {
		if err := c.writeToken(filepath.Join(dir, string(pki.Node)), authority); err != nil {
			return err
		}
		values.Roles = append(values.Roles, pki.Node)
	}

	env := map[pki.Role]string{pki.Coordinator: c.CoordinatorEnv, pki.Node: cmp.Or(c.NodeEnv, c.CoordinatorEnv)}
	for _, role := range values.Roles {
		if err := durable.WriteFile(filepath.Join(dir, string(role)+".env"), []byte(env[role]), 0o600); err != nil {
			return err
		}
		if err := values.render(dir, "carillon-"+string(role)+".service", 0o644); err != nil {
			return err
		}
	}
	return values.render(dir, "install", 0o755)
}

// writeToken writes a join token for one machine.
func (c cluster) writeToken(dir string, authority *pki.Authority) error {
	token, err := authority.IssueToken(c.Coordinators, tokenValidity, 1)
	if err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, "token"), []byte(token+"\n"), 0o600)
}

// render executes the named template, and writes the result to the file of the same name in dir.
func (v hostValues) render(dir, name string, mode os.FileMode) error {
	// systemd expands sequences such as %h in a unit, so a literal %, as in a store's URL, must be doubled.
	funcs := template.FuncMap{"escape": strings.NewReplacer("%", "%%").Replace}
	t, err := template.New(name).Funcs(funcs).ParseFS(templates, "templates/"+name, "templates/common")
	if err != nil {
		return err
	}

	var text bytes.Buffer
	if err := t.Execute(&text, v); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, name), text.Bytes(), mode)
}

// addProgram copies the executable to dir. To save space, it hard-links the copy in an earlier bundle if it can.
func addProgram(dir, program string, earlier []string) error {
	const name = "carillon"

	if len(earlier) > 0 {
		if err := os.Link(filepath.Join(earlier[0], name), filepath.Join(dir, name)); err == nil {
			return nil
		}
	}

	content, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, name), content, 0o755)
}
