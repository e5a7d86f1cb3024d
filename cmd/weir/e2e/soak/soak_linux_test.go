//go:build e2e

package soak

import (
	"cmp"
	"context"
	"encoding/base64"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

const soakEdges = 3

const usualStreams = "rtmp@0,rtmp@1,rtsp@0,rtsp@1,rtmp@2:fat,rtmp@1:shift:push,rtmp@0+rtmp@1,rtmp@1+rtmp@0:shift," +
	"rtsp@1+rtsp@2,rtmp@2+rtmp@0:push,srt@2,srt@1+srt@0:shift,rtmp@0|rtmp@1:shift,cam|cam,cam,cam,cam:shift:push," +
	"cam+cam,httpts:shift,httpts+httpts,httpflv,cached,relayed" + originStreams

const originStreams = ",origin,forward@1,endless"

var (
	length  = flag.Duration("length", 0, "`duration` of TestSoak; 0 skips it")
	seed    = flag.Uint64("seed", 1, "seed of the viewers, the events and the timestamps")
	script  = flag.String("script", "", "`SECOND=EVENT,...` instead of seeded events")
	streams = flag.String("streams", usualStreams, "`KIND[@EDGE][+BACKUP or |RENDITION][:OPTION],...`")
	viewers = flag.String("viewers", "", "`KIND@EDGE[:HABIT],...` for each stream, instead of seeded viewers")
	weir    = flag.String("binary", "", "absolute `path` of the binary to test, instead of the working tree")
	old     = flag.String("old", "", "`commit`, or absolute path of a binary, that edges run until their first upgrade")
	keepDir = flag.String("dir", "", "absolute `path` of a new directory that keeps the journal, logs and profiles")
	wrap    = flag.Duration("wrap", 0, "timestamps wrap this long after the start of each connection")
	settle  = flag.Duration("settle", 2*time.Minute, "time for the edges to free their resources; 0 skips that check")
)

func TestSoak(t *testing.T) {
	if *length == 0 {
		t.Skip("make soak runs this")
	}
	plan, err := parseScript(*script)
	proxytest.Must(t, err)
	specs := *streams
	if *old != "" { // release 5 lacks these kinds
		specs = strings.TrimSuffix(specs, originStreams)
	}
	b := newTestbed(t, soakEdges, specs)
	defer b.journal.report(t)
	var baseline []usage
	for _, e := range b.edges {
		baseline = append(baseline, e.profile("before"))
	}
	b.start(b.audience(*viewers))
	if plan == nil {
		plan = seededPlan(len(b.edges), *length)
	}
	for _, s := range plan {
		b.sleepUntil(s.at)
		b.sample()
		b.apply(s)
	}
	b.sleepUntil(*length)
	b.sample()
	b.downloadClips()
	b.stopClients()
	deadline := b.now() + *settle
	for i, e := range b.edges {
		if *settle > 0 {
			e.checkLeaks(baseline[i], deadline)
		}
		e.checkLog()
	}
}

// A testbed is a cluster with its sources and viewers.
type testbed struct {
	*journal
	t       *testing.T
	ctx     context.Context // is done after a signal, so that the edges are still stopped
	dir     string
	binary  string
	streams []*stream // by ID
	edges   []*edge
	servers serverURLs

	viewToken, publishToken string

	playing, publishing         context.Context
	stopPlaying, stopPublishing context.CancelFunc
	viewers, publishers         sync.WaitGroup
}

func newTestbed(t *testing.T, edges int, specs string) *testbed {
	ctx, stop := signal.NotifyContext(t.Context(), syscall.SIGINT, syscall.SIGTERM)
	t.Cleanup(stop)
	b := &testbed{t: t, ctx: ctx, dir: cmp.Or(*keepDir, filepath.Join(t.TempDir(), "soak")), binary: *weir}
	b.playing, b.stopPlaying = context.WithCancel(ctx)
	b.publishing, b.stopPublishing = context.WithCancel(ctx)
	if b.binary == "" {
		b.binary = harness.Binary(t)
	}
	first := cmp.Or(*old, b.binary)
	if !filepath.IsAbs(first) {
		first = harness.OptimizedOlderBinary(t, first)
	}
	proxytest.Must(t, os.Mkdir(b.dir, 0o700))
	file, err := os.Create(filepath.Join(b.dir, "journal.tsv"))
	proxytest.Must(t, err)
	t.Cleanup(func() { file.Close() })
	b.journal = newJournal(file)
	for i := range edges {
		b.edges = append(b.edges, &edge{bed: b, index: i, host: proxytest.Host()})
	}
	for spec := range strings.SplitSeq(specs, ",") {
		b.addStream(spec, 0)
	}
	b.startServers()
	b.startEdges(first)
	t.Cleanup(b.stopClients)
	return b
}

func (b *testbed) startEdges(binary string) {
	b.writeFile("url.keys", "k1 "+strings.Repeat("5", 64))
	b.writeFile("cluster.keys", base64.StdEncoding.EncodeToString(noise[:32]))
	b.viewToken, b.publishToken = b.sign("-path", "/"), b.sign("-path", "/live", "-publish")
	for _, e := range b.edges {
		b.t.Cleanup(func() { e.end(e.alive(), syscall.SIGKILL) })
		e.configure()
		e.install(binary)
		e.start()
	}
	for _, e := range b.edges {
		e.awaitReady()
	}
}

// writeFile is safe for concurrent use.
func (b *testbed) writeFile(name, text string) {
	if err := os.WriteFile(filepath.Join(b.dir, name), []byte(text), 0o600); err != nil {
		b.t.Error(err)
	}
}

func (b *testbed) sign(args ...string) string {
	args = append([]string{"sign", "-keys", filepath.Join(b.dir, "url.keys"), "-for", "2000h"}, args...)
	token, err := exec.Command(b.binary, args...).Output()
	proxytest.Must(b.t, err)
	return strings.TrimSpace(string(token))
}

// start starts the publishers, and then the viewers.
func (b *testbed) start(audience []viewer) {
	for _, s := range b.streams {
		for _, e := range s.encoders {
			if e.isPublisher() && s.members == nil {
				b.publishers.Go(e.keepPublishing)
			}
		}
	}
	b.sleepUntil(b.now() + 3*gop)
	for i, v := range audience {
		b.viewers.Go(func() { b.keepWatching(v, newRand(2+i)) })
	}
}

func newRand(purpose int) *rand.Rand { return rand.New(rand.NewPCG(*seed, uint64(purpose))) }

// stopClients stops the viewers first, or they would see a failover.
func (b *testbed) stopClients() {
	b.stopPlaying()
	b.viewers.Wait()
	b.stopPublishing()
	b.publishers.Wait()
}

func (b *testbed) sleepUntil(at time.Duration) {
	if !proxy.Sleep(b.ctx, at-b.now()) {
		b.t.Fatal("interrupted")
	}
}

// upEdge returns the first edge that is up, from an index on, as a load balancer would.
func (b *testbed) upEdge(from int) *edge {
	for i := range b.edges {
		if e := b.edges[(from+i)%len(b.edges)]; e.isUp.Load() {
			return e
		}
	}
	return b.edges[from%len(b.edges)]
}

// checkLength is the longest session with which an edge asks an origin about a viewer.
const checkLength = time.Second

// sample runs between events, when each source should have one session at most, and each push exactly one.
func (b *testbed) sample() {
	for _, e := range b.edges {
		b.log("usage", e, fmt.Sprintf("%+v", e.usage()))
	}
	for _, s := range b.streams {
		at := viewer{stream: s, kind: server}
		for _, e := range s.encoders {
			isShared := s.members == nil && e.kind != relayed
			if isShared && e.sessions.Load() > 1 {
				b.sleepUntil(b.now() + checkLength) // the second may be the check of a viewer
			}
			if n := e.sessions.Load(); isShared && n > 1 {
				b.record(finding{viewer: at, what: pulls, count: int(n), detail: "sessions at the source"})
			}
		}
		if n := s.pushes.Load(); s.isPushed && n != 1 {
			b.record(finding{viewer: at, what: pushes, count: int(n), detail: "sessions at the platform"})
		}
	}
}

func (b *testbed) downloadClips() {
	for _, s := range b.streams {
		if s.isRecorded {
			b.watch(viewer{stream: s, kind: clip, edge: b.upEdge(s.id)}, forever, (*session).play)
		}
	}
}
