package jinja

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"unicode"
)

// values returns the values for the templates in testdata.
func values() map[string]any {
	message := func(role, content string) Dict { return Dict{{"role", role}, {"content", content}} }
	return map[string]any{
		"messages": []any{
			message("system", " Sys \n"), message("user", `Hi <b>"q" é`), message("assistant", "Hello!"), message("user", "Bye"),
		},
		"bos_token": "<s>", "eos_token": "</s>", "add_generation_prompt": true,
	}
}

func render(source string, values map[string]any) (string, error) {
	t, err := Parse(source)
	if err != nil {
		return "", err
	}
	return t.Render(values)
}

// testdata has the output of Jinja2 3.1.6 for each template, with the settings for chat
// templates. Where Jinja2 returns an error, Render must too.
func TestSameAsJinja2(t *testing.T) {
	f, err := os.Open("testdata/jinja2.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	for lines := bufio.NewScanner(f); lines.Scan(); {
		var c struct{ Template, Text, Error string }
		if err := json.Unmarshal(lines.Bytes(), &c); err != nil {
			t.Fatal(err)
		}

		got, err := render(c.Template, values())
		if got != c.Text || (err != nil) != (c.Error != "") {
			t.Errorf("%s\ngot  %q, %v\nwant %q, %s", c.Template, got, err, c.Text, c.Error)
		}
	}
}

func TestErrorsNameTheCause(t *testing.T) {
	for _, tt := range []struct{ template, want string }{
		{"\n{% include 'x' %}", `line 2: tag "include" is not supported`},
		{"{% import '/etc/passwd' as p %}", `tag "import"`},
		{"{% extends 'x' %}", `tag "extends"`},
		{"{% block a %}{% endblock %}", `tag "block"`},
		{"{{ [1] | min(nope=1) }}", "min has no parameter nope"},
		{"{% do x %}", `tag "do"`},
		{"{% for m in messages recursive %}{% endfor %}", "recursive loops are not supported"},
		{"{{ 'a' | groupby('x') }}", `filter "groupby" is not supported`},
		{"{{ ['a'] | map('nope') | list }}", `filter "nope" is not supported`},
		{"{{ 'a' is nope }}", `test "nope" is not supported`},
		{"{{ 'a' is eq }}", `test "eq" takes 1 arguments, not 0`},
		{"{{ 'a'.center(3) }}", "center (not defined) cannot be called"},
		{"{{ '{:>4}'.format(1) }}", "format has no value for {:>4}"},
		{"{{ '{}{}'.format(1) }}", "format has no value for {}"},
		{"{{ 'a}'.format(1) }}", "format has no value for }"},
		{"{{ lipsum() }}", "lipsum (not defined) cannot be called"},
		{"{{ messages.append(1) }}", "append() would change a value"},
		{"{{ ''.__class__.__mro__ }}", "__class__ is not defined, so it has no __mro__"},
		{"{{ f(*x) }}", "arguments with * and **"},
		{"{{ messages[0].items }}", "items() cannot be converted to text"},
		{"{{ '\\N{DASH}' }}", "by name"},
		{"{{ '\\ud800' }}", "expected a code point"},
		{"{{ 12345678901234567890 }}", `"12345678901234567890" is not a 64-bit integer`},
		{"{{ 'a' is string is defined }}{% if %}", "line 1"},
		{"{{ strftime_now('%Q') }}", "strftime_now: %Q is not supported"},
		{"{{ raise_exception('roles must alternate') }}", "line 1: the template refuses: roles must alternate"},
		{"{% if true %}\n\n", "no {% endif %}"},
		{"a\n{# b", "line 2: comment {# without #}"},
		{"{{ 'a", "unexpected"},
		{"{{ nope.x }}", "nope is not defined, so it has no x"},
	} {
		if got, err := render(tt.template, values()); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %q, err = %v; want %q", tt.template, got, err, tt.want)
		}
	}
}

func TestStrftimeNowIsFixed(t *testing.T) {
	got, err := render("{{ strftime_now('%d %b %Y %H:%M%%') }}{{ strftime_now is defined }}", nil)
	if want := "26 Jul 2024 00:00%True"; err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}

// Templates that would run forever or use up the memory end with an error.
func TestLimits(t *testing.T) {
	const nested = "{% set n = namespace(x=[]) %}{% for i in range(90) %}{% set n.x = [n.x, n.x, n.x] %}{% endfor %}"
	const long = "{% set a = 'a' * 60000000 %}"
	const forever = "{% for i in range(10000) %}"
	deep := func(open, end string) string { return strings.Repeat(open, 10000) + "1" + strings.Repeat(end, 10000) }

	limitError := regexp.MustCompile(`too many steps|nested more than|a text is longer than|the limit is`)
	for name, template := range map[string]string{
		"loops in loops":         "{% for a in range(100000) %}{% for b in range(100000) %}{% endfor %}{% endfor %}",
		"a long range":           "{{ range(1000000000000) | length }}",
		"a recursive macro":      "{% macro f() %}{{ f() }}{% endmacro %}{{ f() }}",
		"two recursive macros":   "{% macro f() %}{{ g() }}{% endmacro %}{% macro g() %}{{ f() }}{% endmacro %}{{ f() }}",
		"a macro that calls two": "{% macro f(n) %}{% if n > 0 %}{{ f(n-1) }}{{ f(n-1) }}{% endif %}{% endmacro %}{{ f(90) }}",
		"doubled text":           "{% set n = namespace(x='ab') %}{% for i in range(100) %}{% set n.x = n.x ~ n.x %}{% endfor %}",
		"doubled by replace": "{% set n = namespace(x='ab') %}{% for i in range(100) %}{% set n.x = n.x | replace('', " +
			"n.x) %}{% endfor %}",
		"doubled list":      "{% set n = namespace(x=[1]) %}{% for i in range(100) %}{% set n.x = n.x + n.x %}{% endfor %}",
		"doubled by format": "{% set n = namespace(x='ab') %}{% for i in range(100) %}{% set n.x = '%s%s' % (n.x, n.x) %}{% endfor %}",
		"doubled by a list": "{% set n = namespace(x=[1]) %}{% for i in range(90) %}{% set n.x = [n.x, n.x] %}{% endfor %}{{ n.x }}",
		"doubled JSON": "{% set n = namespace(x=[1]) %}{% for i in range(90) %}{% set n.x = [n.x, " +
			"n.x] %}{% endfor %}{{ n.x | tojson }}",
		"compared lists": "{% set n = namespace(x=[1], y=[1]) %}{% for i in range(90) %}{% set n.x = [n.x, " +
			"n.x] %}{% set n.y = [n.y, n.y] %}{% endfor %}{{ n.x == n.y }}",
		"ordered lists":      nested + "{{ n.x < n.x }}",
		"loops over a list":  "{% set l = range(10000) %}{% for a in l %}{% for b in l %}{% endfor %}{% endfor %}",
		"a long condition":   "{% for i in range(10000) %}{% if 0" + strings.Repeat(" or 0", 100000) + " %}{% endif %}{% endfor %}",
		"a long chain":       "{{ 1" + strings.Repeat("+1", 100000) + " }}",
		"a macro in a chain": "{% macro f() %}{{ f()" + strings.Repeat("~1", 5000) + " }}{% endmacro %}{{ f() }}",
		"compared texts": "{% set a = 'a' * 9000000 %}{% set b = 'a' * 9000000 %}" + forever +
			"{% if a == b %}{% endif %}{% endfor %}",
		"many lines":         "{% set a = '\n' * 10000000 %}{{ a.splitlines() | length }}",
		"many words":         "{% set a = 'a ' * 5000000 %}{{ a.split() | length }}",
		"many parts":         "{% set a = 'a ' * 5000000 %}{{ a.split(' ') | length }}",
		"a wide indentation": long + "{{ [[[1]]] | tojson(indent=a) }}",
		"a long comma":       "{% set a = 'a' * 5000000 %}{{ range(1000) | list | tojson(separators=(a, a)) }}",
		"a long key":         "{% set a = 'a' * 9000000 %}{% set d = {a: 1} %}" + forever + "{% if d[a] %}{% endif %}{% endfor %}",
		"many parameters": "{% macro f(" + names(20000, "") + ") %}{% endmacro %}" + forever + "{{ f(" + names(20000, "=1") +
			") }}{% endfor %}",
		"repeated text": "{{ 'a' * 1000000000000 }}",
		"repeated list": "{{ ([0] * 1000000000000) | length }}",
		"much output":   "{% set x = 'a' * 1000000 %}{% for i in range(1000) %}{{ x }}{% endfor %}",
		"indented JSON": "{% set n = namespace(x=[1]) %}{% for i in range(90) %}{% set n.x = [n.x, " +
			"n.x] %}{% endfor %}{{ n.x | tojson(indent=1000) }}",
		"deep brackets":   "{{ " + deep("(", ")") + " }}",
		"deep lists":      "{{ " + deep("[", "]") + " }}",
		"deep not":        "{{ " + deep("not ", "") + " }}",
		"deep signs":      "{{ " + deep("-", "") + " }}",
		"deep tags":       deep("{% if 1 %}", "{% endif %}"),
		"a long else if":  "{% if 0 %}" + deep("{% elif 0 %}", "") + "{% endif %}",
		"a long template": strings.Repeat("a", maxSource+1),
	} {
		t.Run(name, func(t *testing.T) {
			parsed, err := Parse(template)
			if err == nil {
				_, err = parsed.render(nil, func(int) int { return maxWork / 64 })
			}

			if err == nil || !limitError.MatchString(err.Error()) {
				t.Errorf("err = %v; want one that names a limit", err)
			}
		})
	}
}

// names returns a0, a1 and so on, each followed by end.
func names(n int, end string) string {
	var list []string
	for i := range n {
		list = append(list, fmt.Sprintf("a%d%s", i, end))
	}
	return strings.Join(list, ",")
}

// Each operation on a long value is charged for its length. Otherwise a loop around it would
// take hours within the limits.
func TestEachOperationCostsWhatItReads(t *testing.T) {
	operations := []string{
		"x == y", "x != y", "x < y", "x in y", "x ~ ''", "x + y", "x * 1", "'%s' % x", "x[1:]", "{x: 1}", "d[x]", "d.get(x)",
	}
	for name, m := range stringMethods {
		texts := slices.Repeat([]string{"y"}, (len(m.params)+1)/2) // The remaining parameters are optional numbers.
		operations = append(operations, "x."+name+"("+strings.Join(texts, ", ")+")")
	}
	for name := range filters {
		operations = append(operations, "x | "+name, "x | "+name+"('a')", "l | "+name, "l | "+name+"('string')")
	}
	for name, test := range tests {
		// Tests with names such as "==" are covered by the operators above.
		if !unicode.IsLetter(rune(name[0])) {
			continue
		}

		operation := "x is " + name
		if test.args == 1 {
			operation += "(y)"
		}
		operations = append(operations, operation)
	}

	text := strings.Repeat("a", 1<<18)
	values := map[string]any{"x": text, "y": strings.Clone(text), "d": Dict{{text, 1}}, "l": slices.Repeat([]any{"a"}, 1<<14)}
	exhausted := 0

	for _, operation := range operations {
		template, err := Parse("{% for i in range(100) %}{% if [" + operation + "] %}{% endif %}{% endfor %}")
		if err != nil {
			t.Fatalf("%s: %v", operation, err)
		}

		// An operation that rejects its arguments ends the loop too, but says nothing about the cost.
		switch _, err := template.render(values, func(int) int { return maxWork / 1024 }); {
		case err == nil:
			t.Errorf("%s costs too little", operation)
		case strings.Contains(err.Error(), "too many steps"):
			exhausted++
		}
	}

	if 2*exhausted < len(operations) {
		t.Errorf("only %d of %d operations have reached the limit; expected at least half", exhausted, len(operations))
	}
}

func TestConcurrentRender(t *testing.T) {
	template, err := Parse("{% set n = namespace(x=0) %}{% for m in messages %}{% set n.x = n.x + 1 %}{% endfor %}{{ n.x }}{% filter " +
		"upper %}a{% endfilter %}")
	if err != nil {
		t.Fatal(err)
	}

	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			if got, err := template.Render(values()); got != "4A" || err != nil {
				t.Errorf("got %q, %v", got, err)
			}
		})
	}
	wg.Wait()
}

func FuzzTemplate(f *testing.F) {
	file, err := os.Open("testdata/jinja2.jsonl")
	if err != nil {
		f.Fatal(err)
	}
	defer file.Close()

	for lines := bufio.NewScanner(file); lines.Scan(); {
		var c struct{ Template string }
		if json.Unmarshal(lines.Bytes(), &c) == nil {
			f.Add(c.Template)
		}
	}

	f.Fuzz(func(t *testing.T, source string) {
		if text, err := render(source, values()); err != nil && text != "" {
			t.Errorf("%q: a text together with the error %v", source, err)
		}
	})
}

func TestASliceHasAtMostTwoColons(t *testing.T) {
	for bounds, isValid := range map[string]bool{":": true, "::": true, "1:2:3": true, ":::": false, "1:2:3:": false} {
		if _, err := Parse("{{ x[" + bounds + "] }}"); (err == nil) != isValid {
			t.Errorf("x[%s]: got the error %v; want valid: %v", bounds, err, isValid)
		}
	}
}
