package records

import (
	"bytes"
	"cmp"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"carillon/internal/bounded"
	"carillon/job"
)

// unlabeledFolders are the names of folders whose texts have no class, such as IMDB's unsup.
var unlabeledFolders = []string{"unsup", "unlabeled", "unlabelled"}

// classFolders reads a directory with a folder for each class and a text file for each record, like scikit-learn's load_files.
// Its records share one File.
type classFolders struct {
	file           *File
	root, encoding string
	texts          []string // not read yet: FOLDER/NAME
}

// openClassFolders returns nil unless several folders of a directory have texts, and it has no other data of its own than
// fewer texts, such as a README.txt.
func openClassFolders(d job.Dataset, entries []fs.DirEntry) (rowReader, error) {
	own, folders, others := sortEntries(d.Path, entries)
	if d.DsType != "" || slices.ContainsFunc(others, IsFileName) {
		return nil, nil
	}
	if train, other := trainAndOther(folders); train != "" && other != "" {
		return nil, splitsError("folders", train, other, filepath.Join(d.Path, train))
	}
	c := &classFolders{file: &File{Name: filepath.Base(d.Path)}, root: d.Path, encoding: d.Encoding}
	classes := 0
	unread := slices.Concat(own, others)
	for _, folder := range folders {
		inside, err := os.ReadDir(filepath.Join(d.Path, folder))
		if err != nil {
			return nil, err
		}
		texts, deeper, rest := sortEntries(filepath.Join(d.Path, folder), inside)
		classes += min(1, len(texts))
		c.texts = append(c.texts, inFolder(folder, texts)...)
		unread = append(unread, inFolder(folder, slices.Concat(deeper, rest))...)
	}
	if classes < 2 || len(c.texts) <= len(own) {
		return nil, nil
	}
	if _, err := findEncoding(cmp.Or(d.Encoding, "utf-8")); err != nil {
		return nil, err
	}
	c.file.note("each file is a record, and the name of its folder is its label")
	if len(unread) > 0 {
		c.file.note("not read, because only the text files in the class folders are: %s", firstAndCount(unread))
	}
	return c, checkKeys(c.file.Name, "text", "encoding", d)
}

// sortEntries returns the names of a directory's text files, folders and other files, without the hidden ones.
func sortEntries(dir string, entries []fs.DirEntry) (texts, folders, others []string) {
	for _, e := range entries {
		name := e.Name()
		isDir := e.IsDir()
		if e.Type() == fs.ModeSymlink {
			info, err := os.Stat(filepath.Join(dir, name))
			isDir = err == nil && info.IsDir()
		}
		_, compression := cutCompression(name)
		switch format, _ := formatOf(name, ""); {
		case strings.HasPrefix(name, "."):
		case isDir:
			folders = append(folders, name)
		case format.name == "text" && compression == "":
			texts = append(texts, name)
		default:
			others = append(others, name)
		}
	}
	return texts, folders, others
}

func inFolder(folder string, names []string) (paths []string) {
	for _, name := range names {
		paths = append(paths, path.Join(folder, name))
	}
	return paths
}

var classColumns = []string{"file", "text", "label"}

func (c *classFolders) next() (Record, error) {
	if len(c.texts) == 0 {
		return Record{}, io.EOF
	}
	name := c.texts[0]
	c.texts = c.texts[1:]
	data, err := bounded.ReadFile(filepath.Join(c.root, name), int64(maxRecord))
	if err != nil {
		return Record{}, err
	}
	one := &File{Name: name}
	if data, err = decode(one, data, c.encoding); err != nil || indexInvalidUTF8(data) >= 0 {
		return Record{File: c.file}, Errorf(name, "not a text in %s: expected UTF-8, or the files' encoding in the key encoding",
			cmp.Or(c.encoding, "UTF-8 or Windows-1252"))
	}
	if one.Notes != nil {
		c.file.note("the files that are not UTF-8 are read as Windows-1252 (encoding sets another)")
	}
	text := withNewlines(string(bytes.TrimSpace(bytes.TrimPrefix(data, []byte(byteOrderMark)))))
	fields := map[string]any{"file": name, "text": text, "label": path.Dir(name)}
	if slices.Contains(unlabeledFolders, path.Dir(name)) {
		c.file.note("the texts in %s have no label", path.Dir(name))
		fields["label"] = nil
	}
	return Record{Fields: fields, Columns: classColumns, File: c.file, From: name}, nil
}
