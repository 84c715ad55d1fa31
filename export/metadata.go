package export

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"carillon/internal/bounded"
	"carillon/internal/durable"
	"carillon/internal/hub"
	"carillon/job"
	"carillon/job/tasks"
	"carillon/model"
)

// metadataFile stores the settings that the formats of PEFT and transformers cannot. Other libraries ignore it.
const metadataFile = "carillon.json"

// metadataVersion is the version of the file's format.
const metadataVersion = 1

type metadata struct {
	Version    int      `json:"version"`
	Base       string   `json:"base_sha256,omitempty"` // the base model's hash, only for an adapter
	BaseName   string   `json:"base_model,omitempty"`  // the model that a full model was trained from
	BaseBits   int      `json:"base_bits,omitempty"`   // the bits to which the base model was quantized in training, or 0
	Labels     []string `json:"labels,omitempty"`
	MultiLabel bool     `json:"multi_label,omitempty"` // whether an adapter is a multi-label classifier
	Threshold  float64  `json:"threshold,omitempty"`   // a classifier's decision threshold, or 0 for the default
	// Task is set only if the head does not imply the task. For example, a reranker's head looks like a regression's.
	Task tasks.Task `json:"task_type,omitempty"`
	job.InputFormat
	job.AddedTokens      // the tokens that were added to the base model
	Mixed           bool `json:"not_reproducible,omitempty"` // whether the job was trained on mixed hardware
}

// writeModelMetadata writes the metadata of a full model, unless all settings have their defaults.
func writeModelMetadata(dir, baseDir string, settings Settings) error {
	m := metadata{
		Version:     metadataVersion,
		BaseBits:    settings.BaseBits,
		Task:        taskToRecord(settings),
		Threshold:   settings.Threshold,
		InputFormat: withoutChatTemplate(settings.Input),
		AddedTokens: settings.AddedTokens,
		Mixed:       settings.Mixed,
	}
	allDefaults := m.InputFormat == (job.InputFormat{}) && !m.Mixed && m.BaseBits == 0 && m.Task == "" && m.Threshold == 0
	if allDefaults && m.AddedTokens.IsEmpty() {
		return nil
	}

	// Only a classifier on an embedding model needs its labels here. Other classifiers store them in config.json.
	if settings.head.layer != nil {
		m.Labels = settings.Labels
	}
	if !settings.ReinitWeights {
		m.BaseName = hub.Portable(baseDir)
	}
	return writeConfig(filepath.Join(dir, metadataFile), m)
}

// taskToRecord returns the task to store in the metadata, or "" if the model's class and head already imply it.
func taskToRecord(settings Settings) tasks.Task {
	switch settings.TaskType {
	case tasks.CausalLM, tasks.MaskedLM, tasks.Seq2SeqLM, tasks.SeqCls, tasks.MultiLabel, tasks.TokenCls, tasks.Regression:
		return ""
	}

	return cmp.Or(settings.head.task, settings.TaskType)
}

// ReadTask returns the task that the full model in dir was trained for, or "" if the task follows from config.json.
func ReadTask(dir string) (tasks.Task, error) {
	m, err := metadataIn(dir)
	return m.Task, err
}

// Labels returns the names of the classes of the full model in dir, by number, or nil if it is not a classifier.
func Labels(dir string) []string {
	// Invalid metadata is reported when the model is loaded.
	if m, _ := metadataIn(dir); m.Embeddings > 0 {
		return m.Labels
	}
	return model.Classes(dir)
}

// ReadInputFormat returns the input format with which the model or adapter in dir was trained. The format is empty
// if Carillon did not write dir.
func ReadInputFormat(dir string) (job.InputFormat, error) {
	m, err := metadataIn(dir)
	return m.InputFormat, err
}

// ReadLearnedFormat returns the input format, including the chat template, with which the adapter in adapterDir was
// trained. If adapterDir is "", it returns the input format of the full model in baseDir.
func ReadLearnedFormat(baseDir, adapterDir string) (job.InputFormat, error) {
	if adapterDir == "" {
		format, err := ReadInputFormat(baseDir)
		format.ChatTemplateKwargs = "" // The export has built these arguments into the model's template.
		return format, err
	}

	format, err := ReadInputFormat(adapterDir)
	if err != nil {
		return format, err
	}

	format.ChatTemplate, err = readChatTemplate(adapterDir)
	return format, err
}

// ReadBase returns the name of the base model that the full model in dir was trained from, or "" if it is unknown.
// bits is the number of bits to which the base model was quantized during training, or 0 if it was not.
func ReadBase(dir string) (name string, bits int, err error) {
	m, err := metadataIn(dir)
	return m.BaseName, m.BaseBits, err
}

// ReadAddedTokens returns the tokens that were added to the base model of the adapter or full model in dir.
func ReadAddedTokens(dir string) (job.AddedTokens, error) {
	m, err := metadataIn(dir)
	return m.AddedTokens, err
}

// ReadThreshold returns the decision threshold of the classifier in dir, or 0 if it stores none.
func ReadThreshold(dir string) (float64, error) {
	m, err := metadataIn(dir)
	return m.Threshold, err
}

// WriteThreshold changes the decision threshold of the exported classifier in dir.
func WriteThreshold(dir string, threshold float64) error {
	m, err := metadataIn(dir)
	if err != nil {
		return err
	}

	m.Version = metadataVersion
	m.Threshold = threshold

	text, err := encodeSorted(m, nil)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, metadataFile), text, 0o644)
}

// metadataIn reads the metadata in dir. A missing file gives the zero value.
func metadataIn(dir string) (m metadata, err error) {
	path := filepath.Join(dir, metadataFile)
	text, err := bounded.ReadFile(path, bounded.Config)
	if errors.Is(err, os.ErrNotExist) {
		return m, nil
	}
	if err != nil {
		return m, err
	}

	if m, err = decodeMetadata(text); err != nil {
		return m, fmt.Errorf("%s: %w", path, err)
	}
	return m, nil
}

// writeMetadata writes an adapter's chat template, and its metadata if the base model's hash is known.
func (a AdapterInfo) writeMetadata(dir string) error {
	if err := writeChatTemplate(dir, a.Settings); err != nil {
		return err
	}
	if a.BaseSHA256 == "" {
		return nil
	}

	return writeConfig(filepath.Join(dir, metadataFile), metadata{
		Version:     metadataVersion,
		Base:        a.BaseSHA256,
		BaseBits:    a.BaseBits,
		Labels:      a.Labels,
		MultiLabel:  a.TaskType == tasks.MultiLabel,
		Task:        taskToRecord(a.Settings),
		Threshold:   a.Threshold,
		InputFormat: withoutChatTemplate(a.Input),
		AddedTokens: a.AddedTokens,
		Mixed:       a.Mixed,
	})
}

// readMetadata updates the adapter's settings from the chat template and the metadata in dir. Both files are optional.
func (a *AdapterInfo) readMetadata(dir string) error {
	template, err := readChatTemplate(dir)
	if err != nil {
		return err
	}
	a.Input.ChatTemplate = template

	data, err := bounded.ReadFile(filepath.Join(dir, metadataFile), bounded.Config)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	m, err := parseMetadata(data)
	if err != nil {
		return fmt.Errorf("%s: %w", metadataFile, err)
	}
	if len(m.Labels) > 0 && a.TaskType.HasClasses() && len(m.Labels) != len(a.Labels) {
		return fmt.Errorf("%s: %d labels for a head of %d", metadataFile, len(m.Labels), len(a.Labels))
	}

	a.BaseBits = m.BaseBits
	a.Threshold = m.Threshold
	a.BaseSHA256 = m.Base
	a.Mixed = m.Mixed
	a.AddedTokens = m.AddedTokens
	a.Input = m.InputFormat
	a.Input.ChatTemplate = template // The metadata's input format never has a template.

	if a.TaskType == tasks.SeqCls && m.MultiLabel {
		a.TaskType = tasks.MultiLabel
	}
	a.TaskType = cmp.Or(m.Task, a.TaskType)
	if a.TaskType.HasClasses() && len(m.Labels) > 0 {
		a.Labels = m.Labels
	}
	return nil
}

// decodeMetadata reads the metadata of an adapter or a model.
func decodeMetadata(data []byte) (m metadata, err error) {
	if err := json.Unmarshal(data, &m); err != nil {
		return m, err
	}

	// Ignore a chat template in this file. That setting may be the path of a template, with which a downloaded model
	// could make Carillon read a local file.
	m.InputFormat = withoutChatTemplate(m.InputFormat)

	if m.Version != metadataVersion {
		return m, fmt.Errorf("version %d; this program reads %d", m.Version, metadataVersion)
	}
	if t := m.Template; t != "" && t != job.AlpacaPrompt && !m.IsChat() {
		return m, fmt.Errorf("template is %q; expected %s, %s or %s", t, job.ChatPrompt, job.AlpacaPrompt, job.InstructionPrompt)
	}
	if side := m.TruncationSide; side != "" && !slices.Contains(job.TruncationSides, string(side)) {
		return m, fmt.Errorf("truncation_side is %q; expected one of %q", side, job.TruncationSides)
	}

	if m.Task != "" {
		if err := m.Task.Check(); err != nil {
			return m, err
		}
	}
	if m.Embeddings != 0 && !m.Task.LabelsTexts() {
		return m, fmt.Errorf("embeddings is %d with task_type %q; expected the task of a classifier", m.Embeddings, m.Task)
	}
	if err := m.CheckEmbeddings(); err != nil {
		return m, err
	}
	if err := job.CheckBaseBits(m.BaseBits); err != nil {
		return m, err
	}
	return m, job.CheckStoredThreshold(m.Threshold)
}

// parseMetadata decodes the metadata of an adapter, which must also contain the base model's hash.
func parseMetadata(data []byte) (metadata, error) {
	m, err := decodeMetadata(data)
	if err != nil {
		return m, err
	}

	sum, err := hex.DecodeString(m.Base)
	if err != nil || len(sum) != sha256.Size {
		return m, fmt.Errorf("base_sha256 is %q; expected a SHA-256 in hex", m.Base)
	}
	return m, nil
}

// CheckBase returns an error if the adapter is known to have been trained on a different base model than the one in dir.
// hash is the hash of the model in dir.
func (a AdapterInfo) CheckBase(dir string, hash [sha256.Size]byte) error {
	if got := hex.EncodeToString(hash[:]); a.BaseSHA256 != "" && a.BaseSHA256 != got {
		return fmt.Errorf("it was trained on the base model %s with hash %.12s…, and %s has %.12s…; "+
			"use its own base, or remove its %s to use it with this one", a.Base, a.BaseSHA256, dir, got, metadataFile)
	}
	return a.checkCopies(dir)
}
