package records

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
)

// hubExtensions are the extensions that Python's datasets takes for data, in groups that it reads together. Of those for media,
// only the common ones are listed. They cannot be read here, but a dataset that has them must not lose them in silence.
var hubExtensions = [][]string{
	{".parquet", ".geoparquet", ".gpq"},
	{".arrow"},
	{".json", ".jsonl", ".ndjson"},
	{".csv", ".tsv"},
	{".txt"},
	{".conll", ".conllu"},
	{".xml"},
	{".tar"},
	{".h5", ".hdf5"},
	{".lance"},
	{".vortex"},
	{".pdf"},
	{".png", ".jpg", ".jpeg", ".gif", ".webp", ".bmp", ".tif", ".tiff"},
	{".wav", ".mp3", ".flac", ".ogg", ".opus"},
	{".mp4", ".mkv", ".avi", ".mov"},
	{archiveExtension},
}

// archiveExtension marks files that may have any format inside, and so belong to every group.
const archiveExtension = ".zip"

// preferredExtensions break a tie between equally common extensions. The last one wins.
var preferredExtensions = []string{".csv", ".json", ".jsonl", ".arrow", ".vortex", ".lance", ".parquet"}

// hubExtension returns the first of the hubExtensions anywhere in a file's name, as .jsonl in a.jsonl.gz, and its group. The
// extension is "" if the name has none.
func hubExtension(name string) (extension string, group int) {
	for _, suffix := range strings.Split(path.Base(name), ".")[1:] {
		group := slices.IndexFunc(hubExtensions, func(group []string) bool { return slices.Contains(group, "."+suffix) })
		if group >= 0 {
			return "." + suffix, group
		}
	}
	return "", 0
}

// dataAmong returns the data files among some files of the Hub: those of the format dsType, or else those that datasets would
// read, or else those that only this package reads, such as Excel files.
func dataAmong(names []string, dsType string) []string {
	isOurs := func(name string) bool { return slices.Contains(extensions(dsType), Extension(name)) }
	isTheirs := func(name string) bool {
		extension, _ := hubExtension(name)
		return extension != ""
	}

	isData := isOurs
	if dsType == "" && slices.ContainsFunc(names, isTheirs) {
		isData = isTheirs
	}
	return slices.DeleteFunc(names, func(name string) bool { return !isData(name) })
}

// ofCommonestFormat returns the files in the group of the commonest extension. A table such as metadata.csv describes other
// files, and does not count.
func ofCommonestFormat(names []string) []string {
	counts := map[string]int{}
	for _, name := range names {
		extension, _ := hubExtension(name)
		if !slices.Contains([]string{"metadata.csv", "metadata.jsonl", "metadata.parquet"}, path.Base(name)) {
			counts[extension]++
		}
	}
	if len(counts) == 0 {
		return names
	}

	commonest := slices.MaxFunc(slices.Collect(maps.Keys(counts)), func(a, b string) int {
		preference := slices.Index(preferredExtensions, a) - slices.Index(preferredExtensions, b)
		return cmp.Or(counts[a]-counts[b], preference, strings.Compare(a, b))
	})
	_, chosen := hubExtension(commonest)

	return slices.DeleteFunc(names, func(name string) bool {
		extension, group := hubExtension(name)
		return group != chosen && extension != archiveExtension
	})
}

// isReadable reports whether this package can read a data file of the Hub.
func isReadable(name, dsType string) bool {
	_, err := formatOf(name, dsType)
	extension, _ := hubExtension(name)
	return err == nil && (IsFileName(name) || IsFileName(extension))
}
