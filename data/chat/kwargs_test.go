package chat

import "testing"

func TestDefaultsRenderAsKwargsDo(t *testing.T) {
	const kwargs = `{"a":false,"b":[null,{"c":"null \"%}\\\né"}],"documents":[1],"not a name":1}`
	tok := chatTokenizer(t, " {{ a }} {{ b | tojson }} {{ documents }}")
	c, err := Open("", tok)
	if err != nil {
		t.Fatal(err)
	}
	saved, err := Open(c.TextWithDefaults(kwargs), tok)
	if err != nil {
		t.Fatal(err)
	}

	const rest = ` [null, {"c": "null \"%}\\\né"}] [1]`
	for template, want := range map[*Template]string{c.With(kwargs): " False", saved: " False", saved.With(`{"a":2}`): " 2"} {
		if got, err := template.render(nil, nil, false); got != want+rest {
			t.Errorf("got %q, %v; want %q", got, err, want+rest)
		}
	}
}
