//go:build e2e

package node

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"weir/admission"
	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
)

// A stateTestbed is an edge with a channel list, on which an operator has changed all that the admin API can change.
type stateTestbed struct {
	*upgradeTestbed
	api        harness.AdminClient
	isListDown atomic.Bool
	fetches    atomic.Int64 // of the list
}

func newStateTestbed(t *testing.T, binary string, more ...string) *stateTestbed {
	r := &stateTestbed{}
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if r.fetches.Add(1); r.isListDown.Load() {
			w.WriteHeader(http.StatusTooManyRequests)
		}
		fmt.Fprint(w, "#EXTINF:-1,One\n/1.ts\n#EXTINF:-1,Two\n/2.ts\n")
	}))
	t.Cleanup(provider.Close)
	more = append(more, "-source-file", "sources", "-m3u", "/tv="+provider.URL, "-origin.health-interval", "0",
		"-splitter.write-timeout", "1m", "-admission.shed-cpu", "0")
	r.upgradeTestbed = newUpgradeTestbedOf(t, binary, more...)
	r.api = harness.AdminClient{T: t, Host: r.host}
	r.api.Do("PUT", "/sources/door", `{"url": "`+r.camera.URL()+harness.LivePath+`"}`)
	r.api.Do("PUT", "/bans/192.0.2.1?for=1s", "")
	r.api.Do("PUT", "/bans/192.0.2.1?scope=node", "")
	r.api.Do("PUT", "/bans/192.0.2.2", "")
	r.api.Do("DELETE", "/bans/192.0.2.2?scope=node", "")
	r.api.Do("PATCH", "/node", `{"draining": true, "log_level": "debug"}`)
	for _, origin := range r.api.List("/origins", "scheme", "name") {
		if name, ok := strings.CutPrefix(origin, "http "); ok {
			r.api.Do("PATCH", "/origins/"+name, `{"draining": true}`)
		}
	}
	return r
}

// settings returns the API's view of everything but viewers and publishers.
func (r *stateTestbed) settings() []string {
	return slices.Concat(
		r.api.List("/node", "draining", "log_level"), r.api.List("/origins", "name", "draining"),
		r.api.List("/channel-lists", "path", "channels"), r.api.List("/sources?limit=10000", "path"),
		r.api.List("/bans?limit=10000", "address"))
}

func (r *stateTestbed) clients() []string {
	return slices.Concat(r.api.List("/viewers", "id", "address", "path"), r.api.List("/publishers", "id", "address"))
}

func (r *stateTestbed) wantSame(what string, got, want []string) {
	r.t.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		r.t.Errorf("%s after the upgrade:\n%q, want\n%q", what, got, want)
	}
}

// idOf returns the ID of the only viewer or publisher that target lists.
func (r *stateTestbed) idOf(target string) string {
	r.t.Helper()
	var ids []string
	proxytest.WaitFor(r.t, target, func() bool { ids = r.api.List(target, "id"); return len(ids) == 1 })
	return ids[0]
}

func (r *stateTestbed) url(path string) string { return "rtsp://" + r.host + harness.RTSPPort + path }

// upgradeWhile upgrades to the current binary. The old process has copied its state when during is called, and the new
// one starts when it returns. upgradeWhile returns once only the new process has the admin port.
func (r *stateTestbed) upgradeWhile(during func()) {
	r.t.Helper()
	dir := r.t.TempDir()
	started, allowed, script := filepath.Join(dir, "started"), filepath.Join(dir, "allowed"), filepath.Join(dir, "weir")
	text := fmt.Sprintf("#!/bin/sh\n: >%s\nwhile [ -e %[1]s ] && [ ! -e %s ]; do sleep 0.02; done\nexec %s \"$@\"\n",
		started, allowed, r.program)
	proxytest.Must(r.t, os.WriteFile(script, []byte(text), 0o700))
	r.install(script)
	result := make(chan string, 1)
	go func() { out, _ := r.upgrade(); result <- out }()
	proxytest.WaitFor(r.t, "the new process", func() bool { _, err := os.Stat(started); return err == nil })
	during()
	reloads := r.reloads()
	r.install(harness.Binary(r.t))
	proxytest.Must(r.t, os.WriteFile(allowed, nil, 0o600))
	out, pid := <-result, 0
	if _, err := fmt.Sscanf(out, "process %d serves", &pid); err != nil {
		r.t.Fatalf("upgrade: %s", out)
	}
	r.stopAtCleanup(pid)
	proxytest.WaitFor(r.t, "the old process to close its admin API", func() bool { return r.reloads() > reloads })
}

func (r *stateTestbed) reloads() int {
	log, err := os.ReadFile(r.log)
	proxytest.Must(r.t, err)
	return bytes.Count(log, []byte("configuration reloaded"))
}

func (r *stateTestbed) wantBlocked(path, from string) {
	r.t.Helper()
	proxytest.Dial(r.t, r.url(path), from).Request(403, "SETUP", "/trackID=0", "Transport", "RTP/AVP/TCP")
}

// wantEnd fails the test unless the edge closes the connection.
func wantEnd(t *testing.T, p *proxytest.Player) {
	t.Helper()
	proxytest.Must(t, p.Conn.SetReadDeadline(time.Now().Add(proxytest.Timeout)))
	p.WantEnd()
}

// The API shows the same after an upgrade as before, and every write that it has accepted in between.
func TestUpgradeCarriesState(t *testing.T) {
	t.Parallel()
	keys := proxytest.File(t, "keys", []byte(strings.Repeat("5a", 32)))
	for name, flags := range map[string][]string{"alone": nil, "cluster": {"-cluster.key-file", keys}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			upgradeCarriesState(t, newStateTestbed(t, harness.Binary(t), flags...))
		})
	}
}

func upgradeCarriesState(t *testing.T, r *stateTestbed) {
	edgetest.Publish(t, r.url("/pushed/a"), 'a')
	r.idOf("/publishers")
	kicked := proxytest.Host()
	proxytest.Dial(t, r.url("/pushed/a"), kicked).Watch()
	r.api.Do("DELETE", "/viewers/"+r.idOf("/viewers?address="+kicked)+"?for=1h", "")
	viewer := edgetest.Watch(t, r.url("/door"), "tcp")
	r.api.Do("PUT", "/pushes/tube", `{"path": "/door", "url": "rtmp://127.0.0.1:1/live/key", "paused": true}`)
	settings, clients := r.settings(), r.clients()

	var refusals atomic.Int64
	var unanswered []string
	write := func(name, target, body string) error {
		switch res, text, err := r.api.Try("PUT", target, body); {
		case err != nil: // the old process has closed the connection
			unanswered = append(unanswered, name)
		case res.StatusCode/100 == 2:
			settings = append(settings, name)
		case res.StatusCode == http.StatusServiceUnavailable && res.Header.Get("Retry-After") != "":
			refusals.Add(1)
		default:
			return fmt.Errorf("%s %s", res.Status, text)
		}
		return nil
	}
	n := 0
	writer := startLoop(t, "a write", func(context.Context) error {
		if n++; n%2 == 0 {
			path := fmt.Sprint("/cam/", n)
			return write(path, "/sources"+path, `{"url": "rtsp://127.0.0.1:1/"}`)
		}
		address := net.IPv4(10, byte(n>>16), byte(n>>8), byte(n)).String()
		return write(address, "/bans/"+address, "")
	})
	writer.waitFor(t, "writes", 4)
	r.isListDown.Store(true)
	r.upgradeWhile(func() {
		proxytest.WaitFor(t, "refused writes", func() bool { return t.Failed() || refusals.Load() > 1 })
		if n := r.fetches.Load(); n != 1 {
			t.Errorf("the old process has fetched the list %d times, want once at its start", n)
		}
	})
	writer.waitFor(t, "writes at the new process", 4)
	writer.stop()
	isUnanswered := func(name string) bool { return slices.Contains(unanswered, name) }
	r.wantSame("settings", slices.DeleteFunc(r.settings(), isUnanswered), settings)
	proxytest.WaitFor(t, "the publisher", func() bool { return len(r.clients()) >= len(clients) })
	r.wantSame("clients", r.clients(), clients)
	r.wantSame("pushes", r.api.List("/pushes", "id", "state"), []string{"tube paused"})
	r.wantBlocked("/pushed/a", kicked)

	r.api.Do("PUT", "/sources/door", `{"url": "`+r.camera.URL()+`/missing"}`) // the old process still has the stream
	proxytest.Dial(t, r.url("/door")).Request(404, "DESCRIBE", "")
	r.leave(viewer)
}

// A revocation survives an upgrade, and reaches a publisher that has stayed with the old process.
func TestRevocationsCrossUpgrades(t *testing.T) {
	t.Parallel()
	keys := []byte("k1 " + strings.Repeat("7b", 32))
	r := newStateTestbed(t, harness.Binary(t), "-admission.keys", proxytest.File(t, "url.keys", keys))
	sign := func(path string) string {
		token, err := admission.Sign(keys, "", admission.Claim{Path: path, Until: time.Now().Add(time.Hour), Publish: true})
		proxytest.Must(t, err)
		return token
	}
	key := sign("/pushed/a")
	encoder := edgetest.Publish(t, r.url("/pushed/a?token="+key), 'a')
	r.api.Do("DELETE", "/tokens/"+sign("/pushed/b"), "")
	r.upgradeWhile(func() {})
	r.api.Do("DELETE", "/tokens/"+key, "")
	wantEnd(t, encoder.Player)
	r.wantSame("tokens", r.api.List("/tokens", "path", "revoked"), []string{"/pushed/a true", "/pushed/b true"})
}

// Kicks and bans reach the viewers and publishers that have stayed with a process through two upgrades.
func TestKicksAndBansReachOlderProcesses(t *testing.T) {
	t.Parallel()
	r := newStateTestbed(t, harness.Binary(t))
	first, second := edgetest.Publish(t, r.url("/pushed/a"), 'a'), edgetest.Publish(t, r.url("/pushed/b"), 'b')
	r.idOf("/publishers?path=/pushed/b")
	hosts := []string{proxytest.Host(), proxytest.Host()}
	watch := func(from string) *proxytest.Player { return proxytest.Dial(t, r.url("/pushed/b"), from).Watch() }
	kicked, banned := watch(hosts[0]), watch(hosts[1])
	r.upgradeWhile(func() {})
	r.upgradeWhile(func() {})

	r.api.Do("DELETE", "/viewers/"+r.idOf("/viewers?address="+hosts[0]), "")
	wantEnd(t, kicked)
	r.wantBlocked("/pushed/b", hosts[0])
	r.api.Do("PUT", "/bans/"+hosts[1], "")
	wantEnd(t, banned)
	r.api.Do("DELETE", "/publishers/"+r.idOf("/publishers?path=/pushed/a"), "")
	wantEnd(t, first.Player)
	r.api.Do("PUT", "/bans/"+second.Conn.LocalAddr().(*net.TCPAddr).IP.String(), "")
	wantEnd(t, second.Player)
	proxytest.Must(t, r.edge.Wait())
}

func TestUpgradeFromRelease(t *testing.T) {
	harness.WithLastRelease(t, func(t *testing.T, older string) {
		upgradeCarriesState(t, newStateTestbed(t, older))
	})
}

// publishSlowly starts an encoder that sends 10 video packets per second.
func publishSlowly(t *testing.T, url string) {
	encoder := edgetest.Publish(t, url, 'a')
	encoder.Freeze()
	camera := proxytest.NewCamera(func(_ int, pkt []byte, _ time.Time) {
		encoder.Conn.Write(append([]byte{'$', 0, 0, byte(len(pkt))}, pkt...)) //nolint:errcheck // the API shows it
	})
	proxytest.Go(t, func(ctx context.Context) {
		for proxy.Sleep(ctx, 100*time.Millisecond) {
			camera.TS[0] += 9000
			camera.Send(0, time.Now(), true, 0x65, 'a', 0)
		}
	})
}

// An upgrade with 1,000 publishers takes seconds.
func TestUpgradeWithManyPublishers(t *testing.T) {
	if !*harness.Strict {
		t.Skip("needs -strict")
	}
	const publishers, limit = 1000, 10 * time.Second
	r := newUpgradeTestbed(t, "-admission.shed-cpu", "0", "-log.level", "warn")
	var connecting errgroup.Group
	connecting.SetLimit(100)
	for i := range publishers {
		connecting.Go(func() error {
			publishSlowly(t, fmt.Sprint("rtsp://", r.host, harness.RTSPPort, "/pushed/", i))
			return nil
		})
	}
	proxytest.Must(t, connecting.Wait())
	areActive := func() bool {
		proxy.Sleep(t.Context(), 500*time.Millisecond) // listing them without a pause would take a core
		_, text, _ := harness.AdminClient{T: t, Host: r.host}.Try("GET", "/publishers?limit=10000", "")
		return bytes.Count(text, []byte(`"active"`)) == publishers
	}
	proxytest.WaitFor(t, "all publishers", areActive)
	t.Log("all publishers are active")
	began, pid := time.Now(), 0
	out, err := r.upgrade()
	if _, scanErr := fmt.Sscanf(out, "process %d serves", &pid); err != nil || scanErr != nil {
		t.Fatalf("upgrade: %v, %s", err, out)
	}
	r.stopAtCleanup(pid)
	t.Logf("the new process serves after %v", time.Since(began))
	r.nextNotification()
	proxytest.WaitFor(t, "the admin API of the new process", func() bool {
		res, _, err := harness.AdminClient{T: t, Host: r.host}.Try("PATCH", "/node", "{}")
		return err == nil && res.StatusCode == http.StatusOK
	})
	proxytest.WaitFor(t, "all publishers at the new process", areActive)
	t.Logf("it has all publishers after %v", time.Since(began))
	if time.Since(began) > limit {
		t.Errorf("the limit is %v", limit)
	}
}

// With an empty -source-file, a source, a push and a thumbnail survive an upgrade, and an alert warns of a restart.
func TestUpgradeCarriesUnsavedState(t *testing.T) {
	t.Parallel()
	r := &stateTestbed{upgradeTestbed: newUpgradeTestbedOf(t, harness.Binary(t), "-source-file", "")}
	r.api = harness.AdminClient{T: t, Host: r.host}
	r.api.Do("PUT", "/sources/door", `{"url": "`+r.camera.URL()+harness.LivePath+`"}`)
	r.api.Do("PUT", "/pushes/tube", `{"path": "/door", "url": "rtmp://127.0.0.1:1/live/key", "paused": true}`)
	r.api.Do("POST", "/config/reload", "")
	door := "http://" + r.host + harness.HTTPPort + "/door/"
	proxytest.ReadAll(t, openURL(t, door+"snapshot.mp4").Body)
	proxytest.WaitFor(t, "an idle source", func() bool { return r.api.List("/sources/door", "state")[0] == "idle" })
	r.upgradeWhile(func() {})
	r.wantSame("pushes", r.api.List("/pushes", "id", "state"), []string{"tube paused"})
	if res := openURL(t, door+"last-snapshot.mp4"); res.Header.Get("Last-Modified") == "" {
		t.Errorf("the thumbnail: %s", res.Status)
	}
	if alerts := r.api.List("/alerts", "message"); !strings.Contains(fmt.Sprint(alerts), "a restart would lose 2 ") {
		t.Errorf("alerts: %q", alerts)
	}
}

// What a release had only in memory is saved after an upgrade, and the next process inherits the lock.
func TestUpgradeSavesInheritedState(t *testing.T) {
	harness.WithLastRelease(t, func(t *testing.T, older string) {
		r := &stateTestbed{upgradeTestbed: newUpgradeTestbedOf(t, older)}
		r.api = harness.AdminClient{T: t, Host: r.host}
		r.api.Do("PUT", "/sources/door", `{"url": "`+r.camera.URL()+harness.LivePath+`"}`)
		r.api.Do("PUT", "/bans/192.0.2.1", "")
		r.upgradeWhile(func() {})
		r.upgradeWhile(func() {})
		r.wantSame("keeps_state", r.api.List("/node", "keeps_state"), []string{"true"})
		for _, name := range []string{"sources", "sources.bans"} {
			proxytest.WaitFor(t, name, func() bool {
				found, _ := filepath.Glob(filepath.Join(r.edge.StateHome, "weir", "*", name))
				return len(found) == 1
			})
		}
	})
}
