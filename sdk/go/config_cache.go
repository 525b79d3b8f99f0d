package quorate

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
)

// configCache stores a release on disk. It logs errors instead of returning them.
type configCache struct {
	file   string // empty if caching is disabled
	source string // identifies the cluster, namespace, and configuration
	logger *slog.Logger
}

type cacheDocument struct {
	Source string `json:"source"`
	release
}

// load returns the cached release, or nil if the file doesn't contain one from this source.
func (c configCache) load() *release {
	content, err := os.ReadFile(c.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var document cacheDocument
	if err == nil {
		err = json.Unmarshal(content, &document)
	}
	if err == nil && (document.Source != c.source || document.Values == nil) {
		err = errors.New("the file was written for different endpoints or a different configuration")
	}
	if err != nil {
		c.logger.Warn("quorate: ignoring unusable cache file", "file", c.file, "reason", err)
		return nil
	}
	return &document.release
}

func (c configCache) store(r release) {
	if c.file == "" {
		return
	}
	if err := c.replace(cacheDocument{c.source, r.withoutSecrets()}); err != nil {
		c.logger.Warn("quorate: failed to write cache file", "file", c.file, "reason", err)
	}
}

// replace writes to a unique temporary file and then renames it, so that other processes never see
// a partial release.
func (c configCache) replace(document cacheDocument) error {
	dir := filepath.Dir(c.file)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	temporary, err := os.CreateTemp(dir, filepath.Base(c.file)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(temporary.Name())
	encoder := json.NewEncoder(temporary)
	encoder.SetEscapeHTML(false) // keep the values exactly as the member sent them
	if err := errors.Join(encoder.Encode(document), temporary.Close()); err != nil {
		return err
	}
	return os.Rename(temporary.Name(), c.file)
}
