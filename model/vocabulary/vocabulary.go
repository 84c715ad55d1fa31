// Package vocabulary adds tokens to a base model, as add_tokens and resize_token_embeddings do in transformers.
//
// The result is an ordinary model directory in the cache. The same base model and tokens always give the same files, and so the same
// hash: a result records only its tokens, and whatever opens it extends the base model again. A failure leaves nothing in the cache.
package vocabulary

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/hub"
	"carillon/internal/safetensors"
	"carillon/internal/tokenizer"
	"carillon/job"
	"carillon/model"
	"carillon/nn"
)

// Extend returns the directory of the model in dir with the tokens of v. That is dir itself if the model has them all. If dir lacks
// the weights, so does the result.
func Extend(ctx context.Context, dir string, v job.AddedTokens) (string, error) {
	if v.IsEmpty() {
		return dir, nil
	}

	extended, err := extend(ctx, dir, v)
	if err != nil {
		return "", job.BadInput(fmt.Errorf("add tokens to the base model %s: %w", hub.Portable(dir), err))
	}
	return extended, nil
}

func extend(ctx context.Context, dir string, v job.AddedTokens) (string, error) {
	if err := errors.Join(v.CheckTokens(), v.CheckSpecialTokens()); err != nil {
		return "", err
	}

	traits, err := model.ReadTraits(dir)
	if err != nil {
		return "", err
	}
	tok, err := model.OpenTokenizer(dir)
	if err != nil {
		return "", err
	}

	tokens := slices.DeleteFunc(tokensOf(v), tok.Has)
	if len(tokens) == 0 {
		return dir, nil
	}
	if err := checkRoles(tokens, tok, traits); err != nil {
		return "", err
	}

	files, err := filesIn(dir)
	if err != nil {
		return "", err
	}

	return hub.Extend(ctx, dir, files, string(job.Canonical(tokens)), func(_ context.Context, out string) error {
		// This function is kept until the process ends, so it does not hold on to a tokenizer.
		tok, err := model.OpenTokenizer(dir)
		if err != nil {
			return err
		}
		return extension{source: dir, files: files, traits: traits, tok: tok, tokens: tokens}.write(out)
	})
}

// tokensOf lists the tokens in the order in which Axolotl adds them.
func tokensOf(v job.AddedTokens) []tokenizer.NewToken {
	var tokens []tokenizer.NewToken
	add := func(role string, texts []string) {
		for _, text := range texts {
			tokens = append(tokens, tokenizer.NewToken{Text: text, Role: role})
		}
	}

	for _, role := range job.SpecialTokenRoles {
		if role == job.AdditionalSpecialTokens {
			add("", v.Tokens)
		}
		add(role, v.SpecialTokens[role])
	}
	return tokens
}

// checkRoles returns an error if a token would take a role that the tokenizer's or the model's own steps depend on.
func checkRoles(tokens []tokenizer.NewToken, tok *tokenizer.Tokenizer, traits nn.Traits) error {
	for _, token := range tokens {
		old := tok.SpecialText(token.Role)
		if old == "" {
			continue
		}

		id, _ := tok.ID(old)
		isInEachText := slices.Contains(tok.AddSpecialTokens(nil, nil), id) && token.Role != "pad_token"
		if isInEachText || !traits.Causal {
			return fmt.Errorf("special_tokens: %s is %q, but the model depends on %q in that role; list it under %s instead",
				token.Role, token.Text, old, job.AdditionalSpecialTokens)
		}
	}
	return nil
}

// filesIn lists the files of a model, with its weights only if it has all of them.
func filesIn(dir string) ([]string, error) {
	files, err := hub.ModelFilesIn(dir)
	if weights, openErr := safetensors.OpenDir(dir); openErr == nil {
		if err := weights.Close(); err != nil {
			return nil, err
		}
		if safetensors.MissingBytes(dir) == 0 {
			return files, err
		}
	}
	return slices.DeleteFunc(files, isWeights), err
}

func isWeights(file string) bool {
	return filepath.Dir(file) == "." && (filepath.Ext(file) == ".safetensors" || file == safetensors.IndexFile)
}

// extension writes a model with new tokens.
type extension struct {
	source string
	files  []string // of the source
	traits nn.Traits
	tok    *tokenizer.Tokenizer
	tokens []tokenizer.NewToken
}

// write fills dir with the extended model. The files that stay the same are links to the source's.
func (e extension) write(dir string) error {
	changed, ids, err := e.tok.FilesWith(e.tokens)
	if err != nil {
		return err
	}

	// Many models have spare rows, which new tokens take first.
	rows := max(e.traits.Vocab, slices.Max(slices.Collect(maps.Values(ids)))+1)
	if rows > e.traits.Vocab && e.traits.HostTable != "" {
		return errors.New("its per-layer embeddings cannot grow; use tokens that its tokenizer has, such as unused ones")
	}

	for _, name := range []string{"config.json", "generation_config.json"} {
		if !slices.Contains(e.files, name) {
			continue
		}
		if changed[name], err = e.config(name, ids, rows); err != nil {
			return err
		}
	}

	for name, text := range changed {
		if err := durable.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
			return err
		}
	}

	for _, name := range e.files {
		if changed[name] != nil {
			continue
		}
		if err := e.writeFile(filepath.Join(dir, name), name, rows); err != nil {
			return err
		}
	}
	return nil
}

// writeFile writes the extended model's version of one of the source's files to path.
func (e extension) writeFile(path, name string, rows int) error {
	from, err := filepath.Abs(filepath.Join(e.source, name))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}

	if isWeights(name) && name != safetensors.IndexFile && rows > e.traits.Vocab {
		if written, err := writeResized(path, from, e.traits, rows); written || err != nil {
			return err
		}
	}
	return os.Symlink(from, path)
}

// config returns one of the source's configuration files, with the new size of the vocabulary and the new ids of the roles.
func (e extension) config(name string, ids map[string]int, rows int) ([]byte, error) {
	var config nn.Fields
	if err := bounded.ReadJSON(filepath.Join(e.source, name), bounded.Config, &config); err != nil {
		return nil, err
	}
	if config == nil {
		config = nn.Fields{}
	}

	// A multimodal model keeps the settings of its text model in text_config.
	text := nn.FieldsOf(config["text_config"])
	if text == nil {
		text = config
	}

	if name == "config.json" {
		text["vocab_size"] = json.RawMessage(strconv.Itoa(rows))
	}

	for _, token := range e.tokens {
		if !slices.Contains([]string{"bos_token", "eos_token", "pad_token"}, token.Role) {
			continue
		}

		value := any(ids[token.Text])
		if token.Role == "eos_token" && name != "config.json" {
			value = slices.Compact(append([]int32{int32(ids[token.Text])}, e.tok.StopTokens()...))
		}
		text[token.Role+"_id"] = job.Canonical(value)
		config[token.Role+"_id"] = job.Canonical(value)
	}

	if nn.FieldsOf(config["text_config"]) != nil {
		config["text_config"] = text.JSON()
	}
	return json.MarshalIndent(config, "", "  ")
}

// NewTokens returns the ids that Extend has added to the model in dir.
func NewTokens(dir string) ([]int32, error) {
	source := hub.Unextended(dir)
	if source == dir {
		return nil, nil
	}

	before, err := model.OpenTokenizer(source)
	if err != nil {
		return nil, err
	}
	after, err := model.OpenTokenizer(dir)
	if err != nil {
		return nil, err
	}

	var ids []int32
	for id := before.VocabSize(); id < after.VocabSize(); id++ {
		ids = append(ids, int32(id))
	}
	return ids, nil
}

// WithPieces returns some tokens of the model in dir, each with the tokens that its text had before Extend added it. A token that
// Extend has not added gets none.
func WithPieces(dir string, ids []int32) (tokens []job.NewToken, _ error) {
	before, err := model.OpenTokenizer(hub.Unextended(dir))
	if err != nil {
		return nil, err
	}
	after, err := model.OpenTokenizer(dir)
	if err != nil {
		return nil, err
	}

	unknown, hasUnknown := before.UNK()
	isUnknown := func(piece int32) bool { return hasUnknown && piece == unknown }

	for _, id := range ids {
		token := job.NewToken{ID: id}
		if int(id) >= before.VocabSize() {
			token.Pieces = slices.DeleteFunc(before.Encode(after.Token(id), nil), isUnknown)
		}
		tokens = append(tokens, token)
	}
	return tokens, before.Err()
}
