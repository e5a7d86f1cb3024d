package edge

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/proxy/proxytest"
	"weir/proxy/textfile"
)

func TestStartRemovesTempSourceFiles(t *testing.T) {
	dir := t.TempDir()
	stored := sourceFileHeader + "/cam=rtsp://me:secret@127.0.0.1:1/\n"
	removed := map[string]string{"sources.tmp7": stored, "sources.2596996162": stored, "sources.4039455774": ""}
	kept := map[string]string{
		"sources": stored, "sources.1": stored, "sources.bak": stored, "sources.20250131": stored,
		fmt.Sprint("sources.", time.Now().Unix()): stored, "sources.2854263694": "other", "other.2596996162": stored,
	}
	for _, files := range []map[string]string{removed, kept} {
		for name, text := range files {
			proxytest.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		}
	}
	newTestReloader(t, "splitter.source-file: "+filepath.Join(dir, "sources"))
	left, err := fs.Glob(os.DirFS(dir), "*")
	if want := slices.Sorted(maps.Keys(kept)); err != nil || !slices.Equal(left, want) {
		t.Errorf("files after the start: %q, %v; want %q", left, err, want)
	}
}

func TestSourceFileStaysWithinItsReadLimit(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sources")
	target := "rtsp://127.0.0.1:1/" + strings.Repeat("a", 8000)
	var text strings.Builder
	for i := 0; text.Len()+len(target)+100 < textfile.SmallLimit; i++ {
		fmt.Fprintf(&text, "/%d=%s\n", i, target)
	}
	proxytest.Must(t, os.WriteFile(file, []byte(text.String()), 0o600))
	r, _ := newTestReloader(t, "splitter.source-file: "+file)
	if err := r.changeSource("/more", target+strings.Repeat("a", 100), false); !errors.Is(err, errSourceFileFull) {
		t.Errorf("adding a source to a full file: %v, want %v", err, errSourceFileFull)
	}
	proxytest.Must(t, r.changeSource("/0", "", false))
	proxytest.Must(t, r.changeSource("/more", target, false))
}
