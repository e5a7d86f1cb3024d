package reload

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestFileIsReadAgain(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	write := func(text string, age time.Duration) {
		t.Helper()
		if err := errors.Join(os.WriteFile(name, []byte(text), 0o600),
			os.Chtimes(name, time.Time{}, time.Now().Add(-age))); err != nil {
			t.Fatal(err)
		}
	}
	parse := func(b []byte) (string, error) {
		if strings.HasPrefix(string(b), "bad") {
			return "", errors.New("line 1 is bad")
		}
		return string(b), nil
	}
	core, logs := observer.New(zap.InfoLevel)
	if _, err := Open("admission.keys", name, parse, zap.New(core)); err == nil ||
		!strings.HasPrefix(err.Error(), "-admission.keys: open ") {
		t.Errorf("without a file: %v", err)
	}
	write("bad", time.Hour)
	if _, err := Open("admission.keys", name, parse, zap.New(core)); err == nil ||
		err.Error() != "-admission.keys "+name+": line 1 is bad" {
		t.Errorf("a bad file: %v", err)
	}
	write("one", time.Hour)
	f, err := Open("admission.keys", name, parse, zap.New(core))
	if err != nil || f.Get() != "one" {
		t.Fatal(f, err)
	}
	changes := 0
	f.Changed = func() { changes++ }
	poll := func(want string, wantChanges, lines int) {
		t.Helper()
		f.poll()
		if f.Get() != want || changes != wantChanges || logs.Len() != lines {
			t.Errorf("%q after %d changes and %d lines, want %q, %d, %d", f.Get(), changes, logs.Len(), want,
				wantChanges, lines)
		}
	}
	poll("one", 0, 0)
	write("two", time.Minute)
	poll("two", 1, 1)
	write("bad", time.Second)
	poll("two", 1, 2)
	poll("two", 1, 2)
	os.Remove(name)
	for range maxMissingPolls - 1 {
		poll("two", 1, 2)
	}
	poll("two", 1, 3) // the missing file is logged once
	poll("two", 1, 3)
	write("three", 0)
	poll("three", 2, 4)
}
