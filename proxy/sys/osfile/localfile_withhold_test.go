package osfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"weir/proxy/proxytest"
)

func TestWithheldFilesDoNotExist(t *testing.T) {
	dir, elsewhere := t.TempDir(), t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	Withhold(at("keys"))
	Withhold(at("cache"))
	Withhold(filepath.Join(elsewhere, "live.pem"))
	WithholdMatching(dir, "state.tmp*")
	f := func(isWithheld bool, names ...string) {
		t.Helper()
		for _, name := range names {
			file, _, err := OpenPublic(dir, name, func(string) bool { return true })
			if err == nil {
				file.Close()
			}
			if errors.Is(err, fs.ErrNotExist) != isWithheld {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	secret := []string{"keys", "cache/00/chunk", "archive.pem", "state.tmp1"}
	public := []string{"keys.html", "a/keys", "a/cache/b", "a/state.tmp1", "state.html"}
	for _, name := range append(secret, public...) {
		proxytest.Must(t, os.MkdirAll(filepath.Dir(at(name)), 0o700))
		proxytest.Must(t, os.WriteFile(at(name), nil, 0o600))
	}
	proxytest.Must(t, errors.Join(
		os.Symlink("keys", at("soft")), os.Link(at("keys"), at("hard")), os.Symlink(".", at("again")),
		os.Symlink(at("archive.pem"), filepath.Join(elsewhere, "live.pem")),
	))
	f(true, secret...)
	f(true, "soft", "hard", "again/keys", "again/state.tmp1")
	f(false, public...)
}
