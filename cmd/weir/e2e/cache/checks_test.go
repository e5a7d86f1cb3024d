//go:build e2e && linux

package cache

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

const member, stranger = "198.51.100.1", "198.51.100.2"

var film = harness.PatternBytes("film", 0, 300<<10)

// A filmOrigin serves the same film under any name.
type filmOrigin struct {
	url           string
	isDown        atomic.Bool
	fills, checks atomic.Int32
}

func startFilmOrigin(t *testing.T, cacheControl string, allows func(address string) bool) *filmOrigin {
	o := &filmOrigin{}
	o.url = harness.NewCacheOrigin(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case o.isDown.Load():
			w.WriteHeader(http.StatusBadGateway)
			return
		case r.URL.Path == "/" || !allows(r.Header.Get("X-Forwarded-For")):
			w.WriteHeader(http.StatusForbidden)
			return
		case r.Header.Get("Range") == "bytes=0-0":
			o.checks.Add(1)
		default:
			o.fills.Add(1)
		}
		if cacheControl != "" {
			w.Header().Set("Cache-Control", cacheControl)
		}
		http.ServeContent(w, r, r.URL.Path, time.Unix(1e9, 0), bytes.NewReader(film))
	}).URL
	return o
}

func isMemberOrEdge(address string) bool { return address != stranger }

func isOnlyMember(address string) bool { return address == member }

// startWithDisk runs a program with a disk cache in dir.
func startWithDisk(t *testing.T, program, origin, dir string) *cacheEdge {
	addr, admin := proxytest.ClosedAddr(t), proxytest.ClosedAddr(t)
	return runCache(t, addr, exec.Command(program, "-mode", "cache", "-http", addr, "-rtsp", "", "-admin", admin,
		"-origin", origin, "-trusted-proxies", "127.0.0.0/8", "-drain.delay", "0s", "-cache.dir", dir,
		"-cache.disk", "64MiB"), "http://"+admin+"/readyz")
}

func (e *cacheEdge) wantFilm(t *testing.T, name, viewer string) {
	t.Helper()
	e.get(t.Context(), name, "X-Forwarded-For", viewer).want(t, name+" for "+viewer, http.StatusOK, film)
}

func (e *cacheEdge) wantStatus(t *testing.T, name, viewer string, status int) {
	t.Helper()
	if got := e.get(t.Context(), name, "X-Forwarded-For", viewer); got.status != status {
		t.Errorf("%s gets %d for %s (%s), want %d", viewer, got.status, name, got.header["Cache-Status"], status)
	}
}

func waitForFilmOnDisk(t *testing.T, dir string) {
	proxytest.WaitFor(t, "the film is on disk", func() bool { return storedBytes(t, dir) == int64(len(film)) })
}

func (e *cacheEdge) stop(t *testing.T) {
	e.Signal(os.Interrupt)
	proxytest.Must(t, e.Wait())
}

func TestUpgradeHandsVerdictsOver(t *testing.T) {
	t.Parallel()
	origin, dir := startFilmOrigin(t, "", isMemberOrEdge), t.TempDir()
	process := harness.StartFleet(t, 1, "-mode", "cache", "-origin", origin.url, "-trusted-proxies", "127.0.0.0/8",
		"-cache.dir", dir, "-cache.disk", "64MiB").Edges[0]
	e := &cacheEdge{url: process.HTTP, client: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	e.wantFilm(t, "/a.mp4", member)
	waitForFilmOnDisk(t, dir)
	process.Upgrade()
	proxytest.WaitFor(t, "the old process has stopped", func() bool {
		return strings.Contains(process.Output(), `"logger":"front","msg":"stopped"`)
	})
	origin.isDown.Store(true)
	e.wantFilm(t, "/a.mp4", member)
	e.wantStatus(t, "/a.mp4", stranger, http.StatusServiceUnavailable)
}

// After a cold start everyone is new, whichever release has filled the disk.
func TestFilesOnDiskAreCheckedNotFetchedAgain(t *testing.T) {
	test := func(t *testing.T, first string) {
		origin, dir := startFilmOrigin(t, "", isMemberOrEdge), t.TempDir()
		e := startWithDisk(t, first, origin.url, dir)
		e.wantFilm(t, "/a.mp4", member)
		waitForFilmOnDisk(t, dir)
		e.stop(t)
		e = startWithDisk(t, harness.Binary(t), origin.url, dir)
		origin.checks.Store(0)
		e.wantFilm(t, "/a.mp4", member)
		e.wantStatus(t, "/a.mp4", stranger, http.StatusForbidden)
		if fills, checks := origin.fills.Load(), origin.checks.Load(); fills != 1 || checks == 0 {
			t.Errorf("%d fills and %d checks", fills, checks)
		}
	}
	t.Run("own", func(t *testing.T) { test(t, harness.Binary(t)) })
	harness.WithLastRelease(t, test)
}

func TestRollbackSharesNoCopyOfOneAddress(t *testing.T) {
	harness.WithLastRelease(t, func(t *testing.T, older string) {
		origin, dir := startFilmOrigin(t, "max-age=600", isOnlyMember), t.TempDir()
		e := startWithDisk(t, harness.Binary(t), origin.url, dir)
		e.wantFilm(t, "/a.mp4", member)
		waitForFilmOnDisk(t, dir)
		e.stop(t)
		startWithDisk(t, older, origin.url, dir).wantStatus(t, "/a.mp4", stranger, http.StatusForbidden)
	})
}

// Whichever edge a file is first requested at, the origin sends it once, and confirms it once.
func TestPeersTakePermissionFromOwner(t *testing.T) {
	t.Parallel()
	open, guarded := startFilmOrigin(t, "max-age=600", isMemberOrEdge), startFilmOrigin(t, "max-age=600", isOnlyMember)
	fleet := harness.StartFleet(t, 3, "-mode", "cache", "-trusted-proxies", "127.0.0.0/8",
		"-origin", open.url+"#path=/open", "-origin", guarded.url+"#path=/guarded")
	fleet.WaitForMembers()
	const files = 8
	for n := range files {
		for _, peer := range fleet.Edges {
			e := &cacheEdge{url: peer.HTTP, client: http.DefaultClient}
			e.wantFilm(t, fmt.Sprintf("/open/%d/a.mp4", n), member)
			e.wantFilm(t, fmt.Sprintf("/guarded/%d/a.mp4", n), member)
			e.wantStatus(t, fmt.Sprintf("/guarded/%d/a.mp4", n), stranger, http.StatusForbidden)
		}
	}
	// An owner that is slow to get its confirmation leaves the first peer to ask for itself.
	if fills, checks := open.fills.Load(), open.checks.Load(); fills != files || checks > 3*files {
		t.Errorf("%d fills and %d checks for %d files", fills, checks, files)
	}
}

func TestOlderPeerSharesNoCopyOfOneAddress(t *testing.T) {
	harness.WithLastRelease(t, func(t *testing.T, older string) {
		origin := startFilmOrigin(t, "max-age=600", isOnlyMember)
		flags := []string{"-mode", "cache", "-origin", origin.url, "-trusted-proxies", "127.0.0.0/8"}
		fleet := harness.StartFleet(t, 1, flags...)
		fleet.AddProgram(older, proxytest.Host(), flags...)
		fleet.WaitForMembers()
		for n := range 16 { // each edge owns some
			name := fmt.Sprintf("/%d/a.mp4", n)
			for _, peer := range fleet.Edges {
				e := &cacheEdge{url: peer.HTTP, client: http.DefaultClient}
				e.wantFilm(t, name, member)
				e.wantStatus(t, name, stranger, http.StatusForbidden)
			}
		}
	})
}

// No edge asks about the viewers of an asset, but the origin still judges those of a file that only looks like one.
func TestVODAssetsNeedNoChecks(t *testing.T) {
	t.Parallel()
	_, asset := harness.MP4Origin(t)
	origin := startFilmOrigin(t, "", isMemberOrEdge)
	fleet := harness.StartFleet(t, 2, "-vod", asset, "-origin", origin.url+"#path=/cinema/none/", "-trusted-proxies",
		"127.0.0.0/8")
	for _, peer := range fleet.Edges {
		e := &cacheEdge{url: peer.HTTP, client: http.DefaultClient}
		for _, viewer := range []string{member, stranger} {
			e.wantStatus(t, "/cinema/movie/index.m3u8?sid=1", viewer, http.StatusOK)
		}
		n, err := harness.Metric(peer.Host+harness.AdminPort, `weir_cache_checks_total{answer="same"}`)
		if n != 0 || err != nil {
			t.Errorf("%s has made %v checks: %v", peer.Host, n, err)
		}
	}
	e := &cacheEdge{url: fleet.Edges[0].HTTP, client: http.DefaultClient}
	e.wantFilm(t, "/cinema/none/index.m3u8", member)
	e.wantStatus(t, "/cinema/none/index.m3u8", stranger, http.StatusForbidden)
}
