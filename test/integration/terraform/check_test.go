package terraform

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
)

// modulesDir holds the modules and the providers' schemas.
const modulesDir = "../../../deploy/terraform"

// blockSchema lists the attributes and blocks of a resource, or of a nested block.
type blockSchema struct {
	Attributes map[string]bool // whether each attribute is required
	Blocks     map[string]*blockSchema
	Required   bool
	Computed   []string // read-only attributes
}

// schema is a provider's schema, for the resources that the modules use.
type schema struct {
	Provider, Version string
	Resource, Data    map[string]*blockSchema
}

func schemas(t *testing.T) (all []schema) {
	t.Helper()
	for _, name := range []string{"aws", "google", "google-beta"} {
		text, err := os.ReadFile(filepath.Join(modulesDir, "schema", name+".json"))
		if err != nil {
			t.Fatal(err)
		}

		var s schema
		if err := json.Unmarshal(text, &s); err != nil {
			t.Fatal(err)
		}
		all = append(all, s)
	}
	return all
}

// module maps the names of a module's files, such as "aws/network.tf", to their text.
type module map[string]string

func read(t *testing.T, dir string) module {
	t.Helper()
	m := module{}
	files, err := filepath.Glob(filepath.Join(modulesDir, dir, "*.tf"))
	if err != nil || len(files) < 4 {
		t.Fatalf("%s has %d files, %v", dir, len(files), err)
	}

	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		m[filepath.Join(dir, filepath.Base(f))] = string(text)
	}
	return m
}

// replaceFirst replaces the first occurrence of old in the module, and reports whether there was one.
func (m module) replaceFirst(old, replacement string) bool {
	for _, name := range slices.Sorted(maps.Keys(m)) {
		if strings.Contains(m[name], old) {
			m[name] = strings.Replace(m[name], old, replacement, 1)
			return true
		}
	}
	return false
}

// checker finds what Terraform would reject, unused variables, and missing descriptions.
type checker struct {
	schemas  []schema
	blocks   []*hclsyntax.Block
	declared map[string]*blockSchema // The keys are names such as "var.x", "aws_vpc.main" and "data.aws_x.y".
	used     map[string]bool
	wrong    []string
}

func check(m module, all []schema) []string {
	c := &checker{schemas: all, declared: map[string]*blockSchema{}, used: map[string]bool{}}
	for _, name := range slices.Sorted(maps.Keys(m)) {
		f, diags := hclsyntax.ParseConfig([]byte(m[name]), name, hcl.InitialPos)
		if diags.HasErrors() {
			return []string{diags.Error()}
		}
		c.blocks = append(c.blocks, f.Body.(*hclsyntax.Body).Blocks...)
	}

	for _, b := range c.blocks {
		c.declare(b)
	}
	for _, b := range c.blocks {
		c.block(b)
	}

	for name := range c.declared {
		if strings.HasPrefix(name, "var.") && !c.used[name] {
			c.wrong = append(c.wrong, name+" is not used")
		}
	}
	slices.Sort(c.wrong)
	return c.wrong
}

func (c *checker) errorf(at hcl.Range, format string, args ...any) {
	c.wrong = append(c.wrong, fmt.Sprintf("%s:%d: ", at.Filename, at.Start.Line)+fmt.Sprintf(format, args...))
}

// declare records the names to which other blocks can refer.
func (c *checker) declare(b *hclsyntax.Block) {
	switch b.Type {
	case "variable":
		c.declared["var."+b.Labels[0]] = nil
		for _, want := range []string{"description", "type"} {
			if b.Body.Attributes[want] == nil {
				c.errorf(b.DefRange(), "variable %s has no %s", b.Labels[0], want)
			}
		}
	case "output":
		if b.Body.Attributes["description"] == nil {
			c.errorf(b.DefRange(), "output %s has no description", b.Labels[0])
		}
	case "locals":
		for name := range b.Body.Attributes {
			c.declared["local."+name] = nil
		}
	case "resource", "data":
		s := c.schemaOf(b)
		if s == nil {
			c.errorf(b.DefRange(), "%s %s is in no schema", b.Type, b.Labels[0])
			s = &blockSchema{}
		}

		name := b.Labels[0] + "." + b.Labels[1]
		if b.Type == "data" {
			name = "data." + name
		}
		c.declared[name] = s
	}
}

// schemaOf returns the schema of a resource, or nil.
func (c *checker) schemaOf(b *hclsyntax.Block) *blockSchema {
	for _, s := range c.schemas {
		resources := s.Resource
		if b.Type == "data" {
			resources = s.Data
		}
		if found := resources[b.Labels[0]]; found != nil {
			return found
		}
	}
	return nil
}

// metaArguments are the arguments that every resource accepts.
var metaArguments = []string{"count", "for_each", "depends_on", "provider"}

func (c *checker) block(b *hclsyntax.Block) {
	if b.Type == "resource" || b.Type == "data" {
		if s := c.schemaOf(b); s != nil {
			c.checkBody(b.Body, s, true)
		}
	}

	_ = hclsyntax.VisitAll(b.Body, func(n hclsyntax.Node) hcl.Diagnostics {
		if e, ok := n.(*hclsyntax.ScopeTraversalExpr); ok {
			c.reference(e)
		}
		return nil
	})
}

// checkBody compares a body with its schema. top is true for the body of a resource, and false for a nested block.
func (c *checker) checkBody(body *hclsyntax.Body, s *blockSchema, top bool) {
	present := map[string]bool{}
	for name, a := range body.Attributes {
		_, known := s.Attributes[name]
		present[name] = true
		switch {
		case known, top && slices.Contains(metaArguments, name):
		case slices.Contains(s.Computed, name):
			c.errorf(a.SrcRange, "%s can be read, not set", name)
		default:
			c.errorf(a.SrcRange, "there is no attribute %s", name)
		}
	}

	for _, b := range body.Blocks {
		name := b.Type
		inner := b.Body
		if name == "dynamic" {
			name = b.Labels[0]
			for _, content := range b.Body.Blocks {
				inner = content.Body
			}
		}

		present[name] = true
		_, asAttribute := s.Attributes[name]
		switch next := s.Blocks[name]; {
		case next != nil:
			c.checkBody(inner, next, false)
		case asAttribute, top && name == "lifecycle":
		default:
			c.errorf(b.DefRange(), "there is no block %s", name)
		}
	}

	c.checkRequired(body, s, present)
}

func (c *checker) checkRequired(body *hclsyntax.Body, s *blockSchema, present map[string]bool) {
	for name, required := range s.Attributes {
		if required && !present[name] {
			c.errorf(body.SrcRange, "%s is missing", name)
		}
	}
	for name, b := range s.Blocks {
		if b.Required && !present[name] {
			c.errorf(body.SrcRange, "block %s is missing", name)
		}
	}
}

// namesOf returns the names in a reference such as aws_vpc.main.id, without any indices.
func namesOf(reference hcl.Traversal) (names []string) {
	for _, step := range reference {
		switch s := step.(type) {
		case hcl.TraverseRoot:
			names = append(names, s.Name)
		case hcl.TraverseAttr:
			names = append(names, s.Name)
		}
	}
	return names
}

// reference checks that an expression refers to a declared name, and to an attribute that exists.
func (c *checker) reference(e *hclsyntax.ScopeTraversalExpr) {
	parts := namesOf(e.Traversal)

	// The first n parts are the declared name.
	n := 2
	switch root := parts[0]; {
	case root == "data":
		n = 3
	case root == "var", root == "local", strings.HasPrefix(root, "aws_"), strings.HasPrefix(root, "google_"):
	default:
		// The other roots are each, count, path, and the variables of for and dynamic.
		return
	}
	if len(parts) < n {
		return
	}

	name := strings.Join(parts[:n], ".")
	c.used[name] = true
	s, ok := c.declared[name]
	if !ok {
		c.errorf(e.SrcRange, "%s is not declared", name)
		return
	}
	if s != nil && len(parts) > n && !s.readable(parts[n]) {
		c.errorf(e.SrcRange, "%s has no attribute %s", name, parts[n])
	}
}

func (s *blockSchema) readable(name string) bool {
	_, attribute := s.Attributes[name]
	_, block := s.Blocks[name]
	return attribute || block || slices.Contains(s.Computed, name) || name == "id"
}

func TestModulesMatchProviderSchemas(t *testing.T) {
	for _, dir := range []string{"aws", "gcp"} {
		for _, w := range check(read(t, dir), schemas(t)) {
			t.Error(w)
		}
	}
}

// The check finds each of these mistakes in the module for AWS.
func TestCheckFindsMistakes(t *testing.T) {
	all := schemas(t)
	for _, tt := range []struct{ old, with, want string }{
		{`cidr_block           = var.vpc_cidr`, `cidr_blok = var.vpc_cidr`, "no attribute cidr_blok"},
		{`  metadata_options {`, `  meta_options {`, "no block meta_options"},
		{`    http_tokens                 = "required"`, `    http_token = "required"`, "no attribute http_token"},
		{"  vpc_id = aws_vpc.main.id\n  route {", "  route {", "vpc_id is missing"},
		{`  bucket = var.bucket`, `  bucket = var.buckets`, "var.buckets is not declared"},
		{`aws_security_group.nodes.id`, `aws_security_group.node.id`, "aws_security_group.node is not declared"},
		{`aws_vpc.main.id`, `aws_vpc.main.identity`, "aws_vpc.main has no attribute identity"},
		{`  bucket = var.bucket`, `  arn = "x"`, "arn can be read, not set"},
		{`  description = "Region of all resources."` + "\n", ``, "variable region has no description"},
		{`  instance_type        = var.coordinator_type`, `  instance_type        = "t3.small"`, "var.coordinator_type is not used"},
		{`resource "aws_eip"`, `resource "aws_epi"`, "aws_epi is in no schema"},
	} {
		m := read(t, "aws")
		replaced := m.replaceFirst(tt.old, tt.with)

		wrong := strings.Join(check(m, all), "\n")
		if !replaced || !strings.Contains(wrong, tt.want) {
			t.Errorf("%s instead of %s (replaced: %t): found %q, want %q", tt.with, tt.old, replaced, wrong, tt.want)
		}
	}
}
