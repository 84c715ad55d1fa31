package swap

import (
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"carillon/data/chat"
	"carillon/data/schema"
)

const lists = "\ufeff# comment\r\nhe, she\r\n\nhim, her\nhis, her\nold  people, Danes, the young\nold, new\nон, она\n彼，彼女\n" +
	"José, Zoë\nवह, वे"

func TestCopies(t *testing.T) {
	l, err := Open(lists)
	if err != nil {
		t.Fatal(err)
	}

	for text, want := range map[string]string{
		"He said she's here, then SHE left.": "She said he's here, then HE left.",
		"the theme, he_1, shell":             "",
		"his and her":                        "her and him",
		"Old\n people and he":                "Danes and she|The young and he",
		"We like Danes. Danes know.":         "We like the young. The young know.|We like old people. Old people know.",
		"danes, old":                         "the young, new|old people, old",
		"Он и вагон":                         "Она и вагон",
		"彼女は彼を見た":                            "彼は彼女を見た",
		"Jose\u0301 \xff":                    "Zoë \xff",
		"वह वहाँ":                            "वे वहाँ",
	} {
		var got []string
		for _, c := range l.Copies(schema.Example{Text: text}) {
			got = append(got, c.Text)
		}
		if strings.Join(got, "|") != want {
			t.Errorf("%q: %q; want %q", text, got, want)
		}
	}
}

func TestCopiesOfAConversationKeepWhatHasNoLoss(t *testing.T) {
	l, _ := Open(lists)
	x := schema.Example{Messages: []chat.Message{{Content: "he and he too", NoLoss: []chat.TextRange{{From: 7, To: 9}}}}}
	want := []chat.Message{{Content: "she and she too", NoLoss: []chat.TextRange{{From: 8, To: 11}}}}
	if got := l.Copies(x)[0].Messages; !reflect.DeepEqual(got, want) || x.Messages[0].Content != "he and he too" {
		t.Errorf("%+v of %+v", got, x.Messages)
	}
}

func TestBadLists(t *testing.T) {
	for text, want := range map[string]string{
		"# only\n": "f: no list", "a, b\nc d": `f:2: "c d": expected two words`, "a,,b": "is empty", "a, A": `"A" twice`,
		"a,b\nb,a": "earlier lists", "a,\xff": "UTF-8",
	} {
		if _, err := parse("f", text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %s", text, err, want)
		}
	}
}

func FuzzLists(f *testing.F) {
	f.Add(lists, "He saw old people, 彼女 and José.")
	f.Fuzz(func(t *testing.T, source, text string) {
		l, err := parse("f", source)
		if err != nil {
			return
		}

		again, err := Open(l.String())
		if err != nil || again.String() != l.String() {
			t.Fatalf("%q is not read as it was written: %v", l, err)
		}

		for _, c := range l.Copies(schema.Example{Text: text}) {
			if c.Old == c.New || (utf8.ValidString(text) && !utf8.ValidString(c.Text)) {
				t.Errorf("%q has the copy %q, with %q for %q", text, c.Text, c.New, c.Old)
			}
		}
	})
}
