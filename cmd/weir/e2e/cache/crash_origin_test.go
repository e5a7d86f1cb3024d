//go:build e2e

package cache

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
)

// A changingOrigin serves objects that keep getting new versions. Content is a function of path and version, and the
// ETag names the version, so every response can be checked for completeness, consistency and age.
type changingOrigin struct {
	*harness.RequestLoggingOrigin
	items []changingItem
	start time.Time

	mu        sync.Mutex
	validated map[string]time.Time // when the origin last served or validated each path and version
}

type changingItem struct {
	path           string
	size           int64 // approximate
	maxAge         time.Duration
	changeInterval time.Duration // between two versions
}

// newChangingOrigin serves 200 objects of 4 KiB to 3 MiB, mostly small ones, with a max-age of 1 s to 10 min.
func newChangingOrigin(t testing.TB) *changingOrigin {
	s := &changingOrigin{start: time.Now(), validated: map[string]time.Time{}}
	random := rand.New(rand.NewPCG(4, 2))
	lives := []int{1, 2, 4, 10, 30, 600, 600, 600}
	for i := range 200 {
		s.items = append(s.items, changingItem{
			path:           fmt.Sprintf("/item%03d.jpg", i),
			size:           4<<10 + int64(math.Exp(random.Float64()*math.Log(3<<20-4<<10))),
			maxAge:         time.Duration(lives[i%len(lives)]) * time.Second,
			changeInterval: time.Duration(3000+random.IntN(27000)) * time.Millisecond,
		})
	}
	s.RequestLoggingOrigin = harness.NewCacheOrigin(t, s.serve)
	return s
}

// sizeOf returns a size that differs between versions, so that a mix of versions also has the wrong length.
func (it *changingItem) sizeOf(version int) int64 { return it.size + int64(version%16) }

func (it *changingItem) id(version int) string { return fmt.Sprintf("%s v%d", it.path, version) }

func (it *changingItem) content(version int, from, to int64) []byte {
	return harness.PatternBytes(it.id(version), from, to)
}

func (s *changingOrigin) serve(w http.ResponseWriter, r *http.Request) {
	var n int
	if _, err := fmt.Sscanf(r.URL.Path, "/item%d.jpg", &n); err != nil || n >= len(s.items) {
		http.NotFound(w, r)
		return
	}
	it, now := &s.items[n], time.Now()
	version := s.version(it, now)
	s.mu.Lock()
	s.validated[it.id(version)] = now
	s.mu.Unlock()
	w.Header().Set("Etag", fmt.Sprintf(`"v%d"`, version))
	w.Header().Set("Cache-Control", fmt.Sprintf("max-age=%d", it.maxAge/time.Second))
	w.Header().Set("Content-Type", "application/octet-stream")
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(it.content(version, 0, it.sizeOf(version))))
}

func (s *changingOrigin) version(it *changingItem, at time.Time) int {
	return int(at.Sub(s.start) / it.changeInterval)
}

// isOutdated reports whether a response has a version other than the origin's current one.
func (s *changingOrigin) isOutdated(it *changingItem, a response) bool {
	return a.header.Get("Etag") != "" && a.header.Get("Etag") != fmt.Sprintf(`"v%d"`, s.version(it, time.Now()))
}

// lastValidated returns when the origin last served or validated the version.
func (s *changingOrigin) lastValidated(it *changingItem, version int) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.validated[it.id(version)]
}

// clockSlack allows for the one-second resolution of HTTP dates and for a busy machine.
const clockSlack = 2 * time.Second

// verify returns the version of a response, and a description of what is wrong with it, or "".
func (s *changingOrigin) verify(it *changingItem, a response) (version int, problem string) {
	if a.status != http.StatusOK && a.status != http.StatusPartialContent {
		return 0, fmt.Sprintf("status %d: %.80q", a.status, a.body)
	}
	version, err := strconv.Atoi(strings.TrimSuffix(strings.TrimPrefix(a.header.Get("Etag"), `"v`), `"`))
	if err != nil {
		return 0, fmt.Sprintf("ETag %q", a.header.Get("Etag"))
	}
	from, to, size := int64(0), it.sizeOf(version), it.sizeOf(version)
	if a.status == http.StatusPartialContent {
		if n, err := fmt.Sscanf(a.header.Get("Content-Range"), "bytes %d-%d/%d", &from, &to,
			&size); n != 3 || from < 0 || from > to || size != it.sizeOf(version) {
			return version, fmt.Sprintf("Content-Range %q of version %d, which has %d bytes: %v",
				a.header.Get("Content-Range"), version, it.sizeOf(version), err)
		}
		to++
	}
	if want := it.content(version, from, to); !bytes.Equal(a.body, want) {
		return version, fmt.Sprintf("%d bytes from %d on, want %d of version %d; they differ at %d", len(a.body), from,
			len(want), version, harness.CommonPrefixLen(a.body, want))
	}
	switch validated := s.lastValidated(it, version); {
	case validated.IsZero():
		return version, fmt.Sprintf("version %d, which never was", version)
	case a.start.Sub(validated) > it.maxAge+clockSlack:
		return version, fmt.Sprintf("version %d, which the origin vouched for %v ago, for %v", version,
			a.start.Sub(validated), it.maxAge)
	}
	return version, ""
}
