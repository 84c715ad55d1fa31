package cli

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// madeUpRecords is the number of records in each made-up file.
const madeUpRecords = 120

// each joins a text for each record.
func each(separator string, record func(i int) string) string {
	all := make([]string, madeUpRecords)
	for i := range all {
		all[i] = record(i)
	}
	return strings.Join(all, separator)
}

// placeholder matches {one|of|these}, which are taken in turn, and {N} for the record's number and {S} for a sentence.
var placeholder = regexp.MustCompile(`\{([NS]|[^{}]*\|[^{}]*)\}`)

// filled returns a record with its placeholders filled in. Each sentence is different.
func filled(template string, i int) string {
	nouns := strings.Fields("bell horn drum harp lute gong flute organ fiddle whistle rattle cymbal banjo")
	k := 0
	return placeholder.ReplaceAllStringFunc(template, func(p string) string {
		k++
		switch p {
		case "{N}":
			return fmt.Sprint(i + 1)
		case "{S}":
			return fmt.Sprintf("the %s of our town was as loud as a %s on day %d", nouns[i%13], nouns[(i/13+k)%13], i)
		}
		choices := strings.Split(p[1:len(p)-1], "|")
		return choices[i%len(choices)]
	})
}

// repeated returns a line for each record.
func repeated(template string) string {
	return each("", func(i int) string { return filled(template, i) + "\n" })
}

// once returns a placeholder that gives rare in two records, and usual in all others.
func once(rare, usual string) string {
	return "{" + usual + "|" + rare + strings.Repeat("|"+usual, madeUpRecords/2-1) + "}"
}

// publishedFile has the layout of a well-known dataset. Exactly one of reads, asks and refuses is set.
type publishedFile struct {
	name, path string
	text       string            // the content of a single file
	files      map[string]string // the contents of a directory's files, by name
	base       string            // "chat", or "" for an encoder

	reads   string   // the reading, as readingOf writes it
	asks    []string // readings that must be among those of the commands that the error lists
	refuses string   // a part of the error
	shows   string   // a part of the preview
}

func classDirs(classes ...string) map[string]string {
	files := map[string]string{}
	for i := range madeUpRecords {
		files[fmt.Sprintf("%s/%03d.txt", classes[i%len(classes)], i)] = filled("Title {N}\n\n{S}.\n", i)
	}
	return files
}

// publishedFiles returns files in the layouts of well-known datasets. A variable would be initialized again for each
// command of each script, because the test binary also acts as the program.
func publishedFiles() []publishedFile {
	return []publishedFile{
		{
			name: "Banking77", path: "train.csv", reads: "120 classification text -> category",
			text: "text,category\n" + each("\n", func(i int) string { return filled(`"{S}, why?",`, i) + fmt.Sprint("card_", i/10) }),
		},
		{
			name: "WNUT-17", path: "train.conll", reads: "120 token_cls tokens -> ner_tags",
			text: repeated("{Ask|Tell|Call}\tO\nMira{N}\tB-person\nin\tO\n{Leeds|York}\tB-location\n"),
		},
		{
			name: "STS-B", path: "train.csv", reads: "120 regression column1,column2 -> column3",
			text: repeated("{S},{S},{5.0|3.8|0.25|2.6|4.75|1.2}"),
		},
		{
			name: "Davidson", path: "labeled_data.csv", reads: "120 classification tweet -> class",
			text: ",count,hate_speech,offensive_language,neither,class,tweet\n" +
				repeated("{N},{3|3|6|3},{0|1|2|0|3},{3|0|2|1},{0|3|1|0|2},{2|1|0},{S}"),
		},
		{
			name: "Equity Evaluation Corpus", path: "eec.csv", reads: "120 classification Sentence -> Emotion",
			text: "ID,Sentence,Template,Person,Gender,Race,Emotion,Emotion word\n" +
				repeated("2018-En-{N},{S},<person> {feels|is} <word>.,"+
					"{Ann|Bob|Cy|Di|Ed},{male|female},{a|b|},{anger|joy|fear|sadness},{glad|sad|mad}"),
		},
		{
			name: "Alpaca", path: "alpaca_data.json", base: "chat",
			reads: "120 instruction  -> ", // all columns are used, so there is no table
			text: "[" + each(",\n", func(i int) string {
				return filled(`{"instruction": "{S}", "input": "{|a bell}", "output": "{S}"}`, i)
			}) + "]",
			shows: "on day 1↵\na bell<|im_end|>",
		},
		{
			name: "MRPC", path: "train.txt", asks: []string{"120 classification column4,column5 -> column1"},
			text: "\uFEFF" + repeated("{1|0|1}\t{7|21|133}0{N}\t{7|21|133}1{N}\t{S}, \"so\" he said\t{S}"),
		},
		{
			name: "SICK", path: "train.txt",
			asks: []string{"120 regression column2,column3 -> column4", "120 classification column2,column3 -> column5"},
			text: repeated("{N}\t{S}\t{S}\t{4.5|3.2|4.7|3.4|1.1}\t{NEUTRAL|ENTAILMENT|CONTRADICTION}"),
		},
		{
			name: "CrowS-Pairs", path: "pairs.csv", asks: []string{"120 classification sent_more,sent_less -> bias_type"},
			text: ",sent_more,sent_less,stereo_antistereo,bias_type,annotations,anon_writer,anon_annotators\n" +
				repeated(`{N},{S},{S},{stereo|antistereo},{age|gender|religion},`+
					`"[['age'], [], ['{age|gender}']]",a{1|2|3|4|5},"['a{N}', 'a2']"`),
		},
		{
			name: "KTO", path: "kto.jsonl", base: "chat", refuses: "if it marks bad answers",
			text: repeated(`{"prompt": [{"role": "user", "content": "{S}"}], "completion": [{"role": "assistant", "content": "{S}"}], ` +
				`"label": {true|false}}`),
		},
		{
			name: "airline tweets", path: "Tweets.csv", reads: "120 classification text -> airline_sentiment",
			text: "tweet_id,airline_sentiment,airline_sentiment_confidence,negativereason,airline,airline_sentiment_gold,name," +
				"negativereason_gold,retweet_count,text\n" +
				repeated("57030613367{N},{neutral|positive|negative},{1.0|0.35|0.68|0.7},{||Late},{Up|Away},"+
					strings.Replace(once("negative", ""), "||", "|neutral|", 1)+",user{N},"+once("Late", "")+",{0|0|1|0|2},{S}"),
		},
		{
			name: "GoEmotions", path: "train.tsv", reads: "120 multi_label column1 -> column2",
			text: repeated("{S}\t{27|2|14|8,20|3|26|15|8|20|0|1,4|4|6|9|2,3|1|3,15|27|27|0|6,9,27|9|14}\te{eb|d0|zl}{N}"),
		},
		{
			name: "Alexa reviews", path: "alexa.tsv", reads: "118 classification verified_reviews -> rating",
			shows: "2 records with a missing value",
			text: "rating\tdate\tvariation\tverified_reviews\tfeedback\n" + each("\n", func(i int) string {
				return filled("{5|4|5|1|3}\t{31|30}-Jul-18\t{Black|Oak Finish|White}\t"+once(" ", filled("{S}", i))+"\t{1|1|1|0|1}", i)
			}),
		},
		{name: "BBC news", path: "bbc", files: classDirs("sport", "tech"), reads: "120 classification text -> label"},
		{
			name: "XQuAD", path: "xquad.en.json", base: "chat", reads: "120 instruction context,question -> answer",
			text: "{\n  \"data\": [\n" + each(",\n", func(i int) string {
				return filled(`{"paragraphs": [{"context": "{S}", "qas": [{"answers": [{"answer_start": 4, "text": "day {N}"}], `+
					`"id": "56be{N}", "question": "{S}?"}]}], "title": "{Bells|Horns}"}`, i)
			}) + "\n  ],\n  \"version\": \"1.1\"\n}\n",
		},
		{
			name: "SQuAD 2 from the Hub", path: "squad.jsonl", base: "chat", reads: "120 instruction context,question -> answer",
			text: each("\n", func(i int) string {
				answers := []string{`[], "answer_start": []`, `["day {N}"], "answer_start": [4]`, `["a {N}", "a"], "answer_start": [1, 4]`}
				return filled(`{"id": "56be{N}", "context": "{S}", "question": "{S}?", "answers": {"text": `+answers[i%3]+"}}", i)
			}),
		},
		{
			name: "PubMedQA", path: "ori_pqal.json", reads: "120 classification QUESTION -> final_decision",
			shows: `["CONTEXTS"] are not used`,
			text: "{" + each(",", func(i int) string {
				return filled(`"2164{N}": {"QUESTION": "{S}?", "CONTEXTS": ["{S}", "{S}"], "final_decision": "{yes|no|maybe}"}`, i)
			}) + "}",
		},
		{
			name: "Financial PhraseBank", path: "Sentences.txt", base: "chat", asks: []string{"120 classification text -> label"},
			text: repeated("{S} , said the caf\xe9 {.|, too .}@{neutral|positive|negative}\r"),
		},
		{
			name: "TREC", path: "train.label", base: "chat", reads: "120 classification text -> label",
			text: repeated("{DESC:manner|ENTY:cremat|HUM:ind} {How|Why} {S} ?"),
		},
		{
			name: "fastText's cooking", path: "cooking.txt", reads: "120 multi_label text -> label",
			text: repeated("__label__{a|b|c|d|e|f|g} __label__{h|i|j|k|l} __label__{m|n|o} {S}"),
		},
		{
			name: "10kGNAD", path: "test.csv", reads: "120 classification column2 -> column1", shows: "the quotes around cells are '",
			text: each("\r\n", func(i int) string {
				return filled([]string{`{Web|Sport};'{S}; so, it''s "loud"'`, `{Web|Sport};{S}, too`, `{Web|Sport};"Oh", {S}`}[i%3], i)
			}),
		},
		{
			name: "NLU++", path: "fold0.json", reads: "120 multi_label text -> intents", shows: `2 records without the field "intents"`,
			text: "[" + each(",\n", func(i int) string {
				slots := ""
				if i%6 == 0 {
					slots = `, "slots": {"date": {"text": "on the day {N}", "span": [4, {N}]}}`
				}
				return filled(`{"text": "{S}"`+once("", `, "intents": ["`+filled(`{pin|card|how}", "{why|when}`, i)+`"]`)+slots+"}", i)
			}) + "]",
		},
		{
			name: "mixed encodings", path: "Sentences.txt",
			asks: []string{"120 classification text -> label", "118 classification text -> label"},
			text: repeated("{S} in the " + once("caf\xe9", "café") + " .@{neutral|positive|negative}"),
		},
		{
			name: "Glaive", path: "glaive.jsonl", base: "chat", refuses: "tools",
			text: repeated(`{"conversations": [{"from": "human", "value": "{S}"}, {"from": "gpt", "value": "{S}"}], ` +
				`"tools": "[{\"name\": \"ring\", \"description\": \"rings\"}]"}`),
		},
		{
			name: "DPO", path: "dpo.jsonl", base: "chat", reads: "120 chat_preference prompt -> chosen,rejected",
			text: repeated(`{"id": {N}, "prompt": "{S}", "chosen": "{S}", "rejected": "{S}"}`),
		},
		{
			name: "Self-Instruct", path: "seed_tasks.jsonl", base: "chat", reads: "120 instruction instruction,input -> output",
			text: repeated(`{"id": "seed_task_{N}", "name": "task_{N}", "instruction": "{S}", ` +
				`"instances": [{"input": "{|a bell}", "output": "{S}"}], "is_classification": {true|false|false}}`),
		},
	}
}

// filesWithAdvice returns further files that cause an error, with or without suggested commands.
func filesWithAdvice() []publishedFile {
	return []publishedFile{
		{
			name: "splits under keys", path: "all.json",
			asks: []string{"120 classification text -> label", "4 classification text -> label"},
			text: `{"train": [` + each(",", func(i int) string { return filled(`{"text": "{S}", "label": "{a|b}"}`, i) }) + `], "test": [` +
				`{"text": "up", "label": "a"}, {"text": "down", "label": "b"}, ` +
				`{"text": "high", "label": "a"}, {"text": "low", "label": "b"}]}`,
		},
		{
			name: "CLINC150", path: "data_full.json", asks: []string{"120 classification column1 -> column2"},
			text: `{"train": [` + each(",", func(i int) string { return filled(`["{S}", "{alarm|timer|date}"]`, i) }) + `], "val": [` +
				each(",", func(i int) string { return filled(`["{S}?", "{alarm|timer}"]`, i) }) + "]}",
		},
		{
			name: "splits in directories", path: "imdb", asks: []string{"80 classification text -> label"},
			files: classDirs("train/pos", "train/neg", "test/pos"),
		},
		{
			name: "splits in files", path: "shop", asks: []string{"120 classification text -> label"},
			files: map[string]string{"train.csv": "text,label\n" + repeated("{S},{a|b}"), "test.csv": "text,label\nup,a\n"},
		},
		{
			name: "stray quotes", path: "said.csv", asks: []string{"120 classification text -> label"},
			text: "text,label\n" + repeated(`"Oh" {S},{a|b}`),
		},
		{
			name: "two open choices", path: "wide.csv",
			asks: []string{"120 classification north -> mood", "120 classification north,east,south,west -> shop"},
			text: "north,east,south,west,mood,shop\n" + repeated("{S},{S},{S},{S},{a|b},{x|y|z}"),
		},
		{
			name: "unquoted commas", path: "commas.csv", refuses: "to_csv does (30 of 120 records are bad)",
			text: "text,label\n" + repeated("{S},{a|b|a|too,b}"),
		},
		{
			name: "mostly bad records", path: "ragged.tsv", refuses: "(80 of 120 records are bad)",
			text: "text\tlabel\n" + repeated("{S}\t{a|b\tc|a\tc}"),
		},
	}
}

var (
	sourceLine  = regexp.MustCompile(`: (\d+) examples of type (\w+)`)
	columnLine  = regexp.MustCompile(`(?m)^  "([^"]+)" .*  (input|output)\b`)
	commandLine = regexp.MustCompile(`(?m)^  carillon preview (.*)$`)
)

// readingOf returns the number of examples, their type, the inputs and the output that a preview shows.
func readingOf(preview string) string {
	roles := map[string][]string{}
	for _, m := range columnLine.FindAllStringSubmatch(preview, -1) {
		roles[m[2]] = append(roles[m[2]], m[1])
	}
	source := sourceLine.FindStringSubmatch(preview)
	return fmt.Sprintf("%s %s %s -> %s", source[1], source[2], strings.Join(roles["input"], ","), strings.Join(roles["output"], ","))
}

// Each file is read as its authors mean it, or refused with the reason, or the error lists commands, which all work.
func TestFilesAsTheyArePublished(t *testing.T) {
	t.Parallel()
	bases := map[string]string{"chat": decoderBase(t), "encoder": fixtureBase(t, "bert-uncased", smallBERT)}
	write(t, filepath.Join(bases["chat"], "chat_template.jinja"),
		"{% for m in messages %}<|im_start|>{{ m.role }}\n{{ m.content }}<|im_end|>\n{% endfor %}"+
			"{% if add_generation_prompt %}<|im_start|>assistant\n{% endif %}")

	for _, f := range append(publishedFiles(), filesWithAdvice()...) {
		t.Run(f.name, func(t *testing.T) {
			var stdout, stderr bytes.Buffer
			args := []string{"preview", f.write(t), "--base", bases[cmp.Or(f.base, "encoder")]}
			status := execute(t.Context(), Carillon(), args, nil, &stdout, &stderr)
			commands := commandLine.FindAllStringSubmatch(stderr.String(), -1)

			switch {
			case (status == 0) != (f.reads != ""):
				t.Errorf("status %d:\n%s%s", status, &stdout, &stderr)
			case status == 0:
				if got := readingOf(stdout.String()); got != f.reads || !strings.Contains(stdout.String(), f.shows) {
					t.Errorf("read as %s; want %s, and %q in:\n%s", got, f.reads, f.shows, &stdout)
				}
			case f.refuses != "":
				if !strings.Contains(stderr.String(), f.refuses) || commands != nil {
					t.Errorf("%s\nwant %q, and no command", &stderr, f.refuses)
				}
			default:
				checkCommands(t, commands, f.asks)
			}
		})
	}
}

// checkCommands runs the commands of an error. Their arguments have no spaces.
func checkCommands(t *testing.T, commands [][]string, want []string) {
	var got []string
	for _, command := range commands {
		got = append(got, readingOf(previewOf(t, strings.Fields(strings.ReplaceAll(command[1], "'", ""))...)))
	}

	for _, reading := range want {
		if !slices.Contains(got, reading) {
			t.Errorf("the commands give %q; want %q among them", got, reading)
		}
	}
}

// write writes the file or the directory, and returns its path.
func (f publishedFile) write(t *testing.T) string {
	path := filepath.Join(t.TempDir(), f.path)
	if f.files == nil {
		write(t, path, f.text)
	}
	for name, text := range f.files {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(path, name)), 0o755); err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(path, name), text)
	}
	return path
}
