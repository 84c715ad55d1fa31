package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"carillon/internal/bounded"
	"carillon/job"
	"carillon/objstore"
	"carillon/objstore/open"
)

const s3Scheme = "s3://"

// s3Files returns the files at a path of the form s3://BUCKET/KEY?SETTINGS. The key names an object, a directory or a pattern,
// which mean the same as on a disk. The settings and the credentials are those of a store.
func s3Files(ctx context.Context, d job.Dataset, progress Progress) ([]dataFile, error) {
	location, settings := job.CutS3Settings(d.Path)
	bucketName, pattern, _ := strings.Cut(strings.TrimPrefix(location, s3Scheme), "/")
	address := s3Scheme + bucketName + settings

	bucket, err := open.Bucket(address)
	if err != nil {
		return nil, err
	}

	root, names, err := findObjects(ctx, bucket, pattern, d)
	if err != nil {
		return nil, err
	}

	var files []dataFile
	for _, name := range names {
		o := &object{bucket: bucket, address: address, key: root + name}
		o.keeps = d.SelectsRecords() // They are counted first.
		o.fetch = func(ctx context.Context, to io.Writer) error {
			return o.download(ctx, to, func(done, total int64) { progress("downloading "+name+", MB", int(done/1e6), int(total/1e6)) })
		}
		files = append(files, dataFile{name: name, content: o})
	}
	return files, nil
}

// findObjects returns the objects that a key or a pattern selects, in order. Their keys are root followed by a name.
func findObjects(ctx context.Context, bucket objstore.Reader, pattern string, d job.Dataset) (root string, names []string, err error) {
	wildcardAt := strings.IndexAny(pattern, wildcards)
	if wildcardAt >= 0 {
		root, _ = path.Split(pattern[:wildcardAt])
		names, err = matchingObjects(ctx, bucket, root, pattern[len(root):])
		return root, names, cmp.Or(checkNoSplit(d), err)
	}

	if pattern != "" && !strings.HasSuffix(pattern, "/") {
		_, err := statObject(ctx, bucket, pattern)
		if !errors.Is(err, objstore.ErrNotExist) {
			root, name := path.Split(pattern)
			return root, []string{name}, cmp.Or(checkNoSplit(d), err)
		}
		pattern += "/"
	}

	found := false
	err = bucket.List(ctx, pattern, func(key string) error {
		found = true
		if name := key[len(pattern):]; !strings.Contains(name, "/") {
			names = append(names, name)
		}
		return nil
	})
	if err != nil {
		return "", nil, err
	}
	if !found {
		return "", nil, errors.New("no such object or directory in the bucket")
	}

	location, settings := job.CutS3Settings(d.Path)
	pathOf := func(name string) string { return strings.TrimSuffix(location, "/") + "/" + name + settings }

	read := func(name string) ([]byte, error) { return readObject(ctx, bucket, pattern+name) }

	names, err = filesOfDirectory(names, read, d, pathOf)
	return pattern, names, err
}

// matchingObjects returns the names below root that match a pattern. As in a shell, * does not match hidden files.
func matchingObjects(ctx context.Context, bucket objstore.Reader, root, pattern string) (names []string, err error) {
	if strings.Contains(pattern, "**") {
		return nil, errDoubleStar
	}
	if _, err := path.Match(pattern, ""); err != nil {
		return nil, explainPattern(err)
	}

	fixedStart := pattern[:strings.IndexAny(pattern, wildcards+`\`)]
	err = bucket.List(ctx, root+fixedStart, func(key string) error {
		name := key[len(root):]
		matches, _ := path.Match(pattern, name)
		isHidden := strings.HasPrefix(path.Base(name), ".") && !strings.HasPrefix(path.Base(pattern), ".")
		isDirectory := name == "" || strings.HasSuffix(name, "/")
		if matches && !isHidden && !isDirectory {
			names = append(names, name)
		}
		return nil
	})
	names = withoutDescriptions(names)
	if err == nil && len(names) == 0 {
		return nil, errNoMatch
	}
	return names, err
}

func statObject(ctx context.Context, bucket objstore.Reader, key string) (objstore.Info, error) {
	body, info, err := bucket.Get(ctx, key, 0, 0)
	if err != nil {
		return info, err
	}
	return info, body.Close()
}

// readObject returns the content of a small object.
func readObject(ctx context.Context, bucket objstore.Reader, key string) ([]byte, error) {
	body, _, err := bucket.Get(ctx, key, 0, -1)
	if err != nil {
		return nil, err
	}
	defer body.Close()

	return io.ReadAll(io.LimitReader(body, bounded.Config))
}

// object is a file in a bucket.
type object struct {
	copiedFile
	bucket       objstore.Reader
	address, key string
}

// version uses the object's ETag, so that a dataset that is in the cache is not downloaded.
func (o *object) version(ctx context.Context) (string, int64, error) {
	info, err := statObject(ctx, o.bucket, o.key)
	if err != nil {
		return "", 0, err
	}
	if info.ETag == "" {
		return o.copiedFile.version(ctx)
	}

	// Some servers derive an ETag from the size and the time, so it identifies only a version of this object.
	return fmt.Sprintf("%q %q %q", o.address, o.key, info.ETag), info.Size, nil
}

func (o *object) download(ctx context.Context, to io.Writer, progress func(done, total int64)) error {
	const bytesBetweenUpdates = 8 << 20

	body, info, err := o.bucket.Get(ctx, o.key, 0, -1)
	if err != nil {
		return err
	}
	defer body.Close()

	for done := int64(0); done < info.Size; done += bytesBetweenUpdates {
		progress(done, info.Size)
		if _, err := io.CopyN(to, body, min(bytesBetweenUpdates, info.Size-done)); err != nil {
			return fmt.Errorf("download %s: %w", o.key, err)
		}
	}
	return nil
}
