package rules

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const designPage = "docs/design.md"

var (
	// citation is a heading of the design page by its anchor. Links in docs leave the folder out.
	citation = regexp.MustCompile(`design\.md#([\w-]*)`)
	// ownLink is the same in the page itself.
	ownLink = regexp.MustCompile(`\]\(#([\w-]*)\)`)
	// vague names a rule, or the page's predecessor, and no heading.
	vague = regexp.MustCompile(`\bV[1-9]\b|\bDESIGN\b`)
	// rule is the anchor of a rule that the code must cite.
	rule = regexp.MustCompile(`^v\d+-`)
)

// Whoever renames a heading of the design page finds here who cites it.
func TestDesignIsCitedByHeading(t *testing.T) {
	anchors := anchorsOf(t, designPage)
	cited := map[string]bool{}
	for place, line := range textLines(t) {
		links := citation
		if strings.HasPrefix(place, designPage) {
			links = ownLink
		} else if name := vague.FindString(line); name != "" {
			t.Errorf("%s: %q names no heading; cite it as %s#ANCHOR", place, name, designPage)
		}
		for _, link := range links.FindAllStringSubmatch(line, -1) {
			if !anchors[link[1]] {
				t.Errorf("%s: %s has no heading with the anchor #%s", place, designPage, link[1])
			}
			cited[link[1]] = cited[link[1]] || strings.Contains(place, ".go:")
		}
	}
	rules := 0
	for anchor := range anchors {
		if rule.MatchString(anchor) {
			rules++
			if !cited[anchor] {
				t.Errorf("no Go file cites %s#%s: where is that rule kept?", designPage, anchor)
			}
		}
	}
	if rules == 0 {
		t.Errorf("%s has no rule (a heading such as \"### V3: say hello again\")", designPage)
	}
}

var notInAnchor = regexp.MustCompile(`[^\w\- ]`)

// anchorsOf returns the anchors that GitHub gives a page's headings.
func anchorsOf(t *testing.T, page string) map[string]bool {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	anchors, code := map[string]bool{}, false
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "```") {
			code = !code
		}
		if title := strings.TrimLeft(line, "#"); !code && title != line {
			title = notInAnchor.ReplaceAllString(strings.ToLower(strings.TrimSpace(title)), "")
			anchors[strings.ReplaceAll(title, " ", "-")] = true
		}
	}
	return anchors
}

// textLines returns each line of the repository's Go and Markdown files, by "file:line".
func textLines(t *testing.T) map[string]string {
	t.Helper()
	lines := map[string]string{}
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		switch ext := filepath.Ext(path); {
		case err != nil:
			return err
		case d.IsDir() && (path == ".git" || path == "out" || d.Name() == "testdata"):
			return fs.SkipDir
		case d.IsDir() || ext != ".go" && ext != ".md" || path == "test/rules/design_test.go":
			return nil
		}
		text, err := os.ReadFile(path)
		for i, line := range strings.Split(string(text), "\n") {
			lines[fmt.Sprintf("%s:%d", filepath.ToSlash(path), i+1)] = line
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return lines
}

var (
	quoted   = regexp.MustCompile("`([^` ]+)`")
	declared = regexp.MustCompile(`^([a-z]+)\.([A-Z]\w*)$`)
)

// The design page names files, packages and types; a name that is gone misleads whoever reads it.
func TestDesignNamesWhatExists(t *testing.T) {
	text, err := os.ReadFile(designPage)
	if err != nil {
		t.Fatal(err)
	}
	lines := textLines(t)
	for _, m := range quoted.FindAllStringSubmatch(string(text), -1) {
		name := m[1]
		if _, err := os.Stat(name); strings.Contains(name, "/") && err != nil {
			t.Errorf("%s names %s, which does not exist", designPage, name)
		}
		if d := declared.FindStringSubmatch(name); d != nil && !declares(lines, d[1], d[2]) {
			t.Errorf("%s names %s, which is not declared", designPage, name)
		}
	}
}

// declares says whether a package, by its folder's name, declares a name.
func declares(lines map[string]string, pkg, name string) bool {
	declaration := regexp.MustCompile(`^(type|func) ` + name + `\b`)
	for place, line := range lines {
		if declaration.MatchString(line) && filepath.Base(filepath.Dir(place)) == pkg {
			return true
		}
	}
	return false
}
