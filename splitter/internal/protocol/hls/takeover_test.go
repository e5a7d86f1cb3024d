package hls

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/web"
)

func TestCutoffIsTheEndOfThePlaylist(t *testing.T) {
	const ms = time.Millisecond
	zero := time.Now()
	f := func(name, header string, lastFrame, lastKey, want time.Duration) {
		t.Helper()
		var l listing
		l.update(http.Header{openHeader: {header}}, hls.PlaylistContinuity{}, zero)
		cutoff, _ := l.end(zero.Add(lastFrame), zero.Add(lastKey))
		if got := cutoff.Sub(zero); got != want {
			t.Errorf("%s: cutoff at %v, want %v", name, got, want)
		}
	}
	f("the segment is still open", "0s -1.5s", 1400*ms, 1000*ms, -keyframeMargin)
	f("its last keyframe is outstanding", "0s -1.5s", 1900*ms, 1000*ms, -keyframeMargin)
	f("it has been completed", "0s -1.5s", 3400*ms, 3000*ms, 2000*ms-keyframeMargin)
	f("so has the next", "0s -1.5s", 4100*ms, 4000*ms, 4000*ms-keyframeMargin)
	f("a GOP of 1.5 s", "0s -1s", 1900*ms, 1500*ms, 1500*ms-keyframeMargin)
	f("a GOP of 5 s", "0s -1s", 4900*ms, 0, -keyframeMargin)
	f("an older edge", "", 1400*ms, 1000*ms, 1400*ms)
	f("an invalid header", "0s x", 1400*ms, 1000*ms, 1400*ms)
}

// The audio of a ladder may have higher numbers than its video, and begins each segment a little later. An older
// release describes only the video.
func TestColdStartOfALadderRepeatsNoNumber(t *testing.T) {
	type response struct {
		age         time.Duration // of the video's open segment
		video, next int64         // its number, and hls.Ladder.Continuity
	}
	f := func(name string, want int64, responses ...response) {
		t.Helper()
		var l listing
		now := time.Now()
		for _, r := range responses {
			header := fmt.Sprint(r.age, " ", r.age-gridInterval, " ", position{r.video, time.Minute})
			l.update(http.Header{openHeader: {header}}, hls.PlaylistContinuity{Number: r.next}, now)
		}
		if _, got := l.end(now, l.start); got.number != want {
			t.Errorf("%s: the first number is %d, want %d", name, got.number, want)
		}
	}
	const early, late = 500 * time.Millisecond, 1500 * time.Millisecond
	f("the numbers are equal", 8, response{late, 7, 8}, response{early, 8, 9})
	f("the audio is ahead", 8, response{late, 7, 9})
	f("it is about to be ahead again", 9, response{late, 7, 9}, response{early, 8, 9})
	f("another rendition was once early", 8, response{late, 7, 9}, response{late, 8, 9})
}

// hls.js stalls if a playlist skips a number, and stops if it repeats one. The first video has a GOP of 4 s.
func TestColdStartContinuesEachPlaylistOfALadder(t *testing.T) {
	const ms = time.Millisecond
	type numbers = map[string]int64
	f := func(name string, hasParts bool, lastFrame, lastKey time.Duration, want numbers) {
		t.Helper()
		members := url.Values{
			"video-1": {"1s -1s 7 1m"}, "video-2": {"1s -1s 7 1m"},
			"video-3": {"500ms -1.5s 20 1m"}, hls.AudioMember: {"1.5s -500ms 12 1m"},
		}
		h := http.Header{openHeader: members["video-1"], openMembersHeader: {members.Encode()}}
		if hasParts {
			h.Set(partsHeader, "1")
		}
		var l listing
		now := time.Now()
		l.update(h, hls.PlaylistContinuity{Segment: 4, Part: 200 * ms, Number: 21}, now)
		_, got := l.end(now.Add(lastFrame), now.Add(lastKey))
		if !maps.Equal(got.members, want) || got.number != want["video-3"] {
			t.Errorf("%s: got %d and %v, want %v", name, got.number, got.members, want)
		}
	}
	of := func(aligned, unaligned, audio int64) numbers {
		return numbers{"video-1": aligned, "video-2": aligned, "video-3": unaligned, hls.AudioMember: audio}
	}
	f("all segments are open", false, 0, -time.Second, of(7, 20, 12))
	f("players have parts of them", true, 0, -time.Second, of(8, 21, 13))
	f("the audio has completed one", false, time.Second, -time.Second, of(7, 20, 13))
	f("and another", false, 2900*ms, -time.Second, of(7, 21, 14))
	f("the video has too", false, 3100*ms, 3000*ms, of(8, 21, 14))
	f("its next one has no part yet", true, 3100*ms, 3000*ms, of(8, 22, 15))
	f("it may have one", true, 3200*ms, 3000*ms, of(9, 22, 15))
}

// The open segment has begun 3 s ago, with the last keyframe that this edge has had.
func TestColdStartCountsSegmentsThatEndWithoutAKeyframe(t *testing.T) {
	f := func(name string, want int64, all ...hls.OpenSegment) {
		t.Helper()
		now := time.Now()
		all[0].Number, all[0].OpenedAt, all[0].DueAt = 7, now.Add(-3*time.Second), now.Add(-time.Second)
		h := http.Header{}
		describeVideo(h, all)
		var l listing
		l.update(h, hls.PlaylistContinuity{Segment: 4}, now)
		_, got := l.end(now, all[0].OpenedAt)
		if isOpen := l.stillOpen(now, all[0].OpenedAt) == 7; got.number != want || isOpen != (want == 7) {
			t.Errorf("%s: the first number is %d, want %d; the segment is open: %t", name, got.number, want, isOpen)
		}
	}
	long := hls.OpenSegment{GOP: 4 * time.Second}
	f("equal GOPs", 7, long, long)
	f("another rendition has a shorter one", 8, long, hls.OpenSegment{GOP: 2 * time.Second})
	f("it is longer than a segment", 8, hls.OpenSegment{GOP: 6 * time.Second, MayEndInGOP: true})
}

// A packagingEdge is an upstream with one other edge, which has an older claim.
type packagingEdge struct {
	standInUpstream
	proxy.Membership
	drainingEdge
	hasFailed, hasWithdrawn atomic.Bool
	failsOnce               atomic.Bool // its next request fails, but it keeps its claim
	isOlder                 bool        // it gives no copies
	isBack                  func() bool // ends hasFailed; may be nil
	requests                atomic.Int64
}

func (*packagingEdge) CanOwn() bool { return true }

func (e *packagingEdge) AllHolders(key string) []proxy.Holder {
	if e.hasWithdrawn.Load() || strings.HasPrefix(key, "spare:") {
		return nil
	}
	return []proxy.Holder{{Edge: "b", Rank: 100}}
}

func (e *packagingEdge) Holders(key string) []proxy.Holder {
	if e.isBack != nil && e.isBack() {
		e.hasFailed.Store(false)
	}
	if e.hasFailed.Load() {
		return nil
	}
	return e.AllHolders(key)
}

func (e *packagingEdge) AskEdge(_ string, req *http.Request) (*http.Response, error) {
	e.requests.Add(1)
	if e.hasFailed.Load() || e.failsOnce.Swap(false) {
		return nil, errors.New("not responding")
	}
	s := &server{Config: Config{Router: web.NewRouter(web.Config{Feeds: e.feeds, Gate: proxy.Open})}}
	s.outputs.New = func(*live.Feed) *feedOutput { return e.out }
	w, r := httptest.NewRecorder(), req.WithContext(proxy.WithViewer(req.Context(), &proxy.Viewer{Peer: true}))
	switch name := req.URL.Path[len("/radio"):]; {
	case name == windowName:
		s.serveWindows(w, r, e.out.feed)
	case name == copyName && !e.isOlder:
		s.serveCopy(w, r, e.out.feed)
	default:
		s.serveFeed(w, r, e.out.feed, name)
	}
	return w.Result(), nil
}

// playAll is playRadio for several edges.
func playAll(from, to int, outputs ...*feedOutput) {
	for n := from; n < to; n++ {
		sendRadioFrame(n, outputs...)
		<-time.After(20 * time.Millisecond)
		synctest.Wait()
	}
}

// newPeerOfPackager returns an edge whose player has followed the playlist of another up to frame 460.
func newPeerOfPackager(t *testing.T) (*feedOutput, *packagingEdge) {
	e := &packagingEdge{}
	e.Upstream = proxytest.Env(t).Upstream
	e.out, e.feeds = newRadio(t, nil, 0), livetest.NewRegistry(t, live.RegistryConfig{}, nil)
	o := newRadio(t, e, 0)
	_, err := e.out.ensureBackend()
	proxytest.Must(t, err)
	playAll(0, 350, o, e.out)
	_, err = o.respond(t.Context(), "/"+hls.StandardPlaylist, nil)
	proxytest.Must(t, err)
	playAll(350, 460, o, e.out)
	return o, e
}

func muxerOf(o *feedOutput) *hls.Muxer { return (*o.current.Load()).(localProvider).muxers()[0] }

// frameRange returns the numbers of the first and the last frame in the complete segments.
func frameRange(t *testing.T, o *feedOutput) (first, last int) {
	all, _, err := muxerOf(o).Segments(t.Context())
	proxytest.Must(t, err)
	head, tail := all[0].Tracks()[0].Append(nil), all[len(all)-1].Tracks()[0].Append(nil)
	return int(binary.BigEndian.Uint16(head[1:])), int(binary.BigEndian.Uint16(tail[len(tail)-2:]))
}

func TestStandInContinuesWhereThePlaylistEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, e := newPeerOfPackager(t)
		_, listed := frameRange(t, e.out)
		e.hasFailed.Store(true)
		o.feed.Flow.SourceLost()
		playAll(460, 530, o)
		if isStarting(*o.current.Load()) {
			t.Fatal("running players have no playlist")
		}
		if first, _ := frameRange(t, o); first < listed-5 || first > listed+10 {
			t.Errorf("the playlist starts at frame %d, and the old one ends at %d", first, listed)
		}
	})
}

// The stand-in's own viewers use other protocols, so its output starts with the first request of a third edge.
func TestStandInWithoutPlayersHasTheOpenSegment(t *testing.T) {
	f := func(name string, requestAt int, wantsOpen bool) {
		synctest.Test(t, func(t *testing.T) {
			e := &packagingEdge{}
			e.Upstream = proxytest.Env(t).Upstream
			e.out = newRadio(t, nil, 0)
			o := newRadio(t, e, 0)
			o.feed.MarkUp(live.Origin{Name: "b", IsPeer: true})
			_, err := e.out.ensureBackend()
			proxytest.Must(t, err)
			playAll(0, 460, o, e.out)
			_, listed := frameRange(t, e.out)
			open := muxerOf(e.out).OpenSegment()
			e.hasFailed.Store(true)
			o.feed.MarkAway()
			o.feed.MarkUp(live.Origin{Name: "radio"})
			playAll(460, requestAt, o)

			h := newPeerRequest(t.Context(), &url.URL{}, e.out.continuity()).Header
			h.Set(cutoffHeader, time.Since(open.OpenedAt).String())
			h.Set(unlistedHeader, position{open.Number, open.Start}.String())
			o.adoptContinuity(h)
			_, err = o.ensureBackend()
			proxytest.Must(t, err)
			playAll(requestAt, requestAt+200, o)
			first, _ := frameRange(t, o)
			if hasOpen := first < listed+10; hasOpen != wantsOpen || first < listed-5 {
				t.Errorf("%s: the playlist starts at frame %d, and the old one ends at %d", name, first, listed)
			}
		})
	}
	f("a player is waiting", 465, true)
	f("the history has been freed", 620, false)
}

func textOf(t *testing.T, o *feedOutput, name string) string {
	a, err := o.respond(t.Context(), name, nil)
	proxytest.Must(t, err)
	return string(bytes.Join(a.Pieces, nil))
}

// loadPart requests the newest part, like a low-latency player.
func loadPart(t *testing.T, o *feedOutput) {
	text := textOf(t, o, "/"+hls.LowLatencyPlaylist)
	_, rest, _ := strings.Cut(text[strings.LastIndex(text, "#EXT-X-PART:"):], `URI="`)
	name, _, _ := strings.Cut(rest, `"`)
	textOf(t, o, "/"+name)
}

func TestRelayedFilesOutlastTheirPackager(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, e := newPeerOfPackager(t)
		text := textOf(t, o, "/"+hls.StandardPlaylist)
		name := "/" + strings.TrimSpace(text[strings.LastIndex(text, "\n"+hls.Prefix):])
		want := textOf(t, o, name)
		e.hasFailed.Store(true)
		playAll(460, 660, o)
		if textOf(t, o, name) != want {
			t.Errorf("%s has changed", name)
		}
		playAll(660, 1000, o)
		if _, err := o.respond(t.Context(), name, nil); !errors.Is(err, hls.ErrNotFound) {
			t.Errorf("%s is kept: %v", name, err)
		}
	})
}

// A ladder gets no flush before it has joined its renditions.
func TestFlushAfterAStallIsMadeUpFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newRadio(t, standInUpstream{Upstream: proxytest.Env(t).Upstream, standIn: newRadio(t, nil, 0)}, 0)
		o.cfg.stalls = &stallDetector{}
		_, err := o.ensureBackend()
		proxytest.Must(t, err)
		o.cfg.stalls.resumedAt.Store(time.Now().Add(6 * time.Second)) // when the last frame has arrived
		playAll(0, 300, o)
		if !isStarting(*o.current.Load()) {
			t.Fatal("it has published before it has read its gossip")
		}
		<-time.After(resumeDelay + time.Millisecond)
		if isStarting(*o.current.Load()) {
			t.Error("it has no playlist")
		}
	})
}

// The claim of an edge that drains can end before it offers its window.
func TestSuccessorWaitsForTheWindowOfADrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, e := newPeerOfPackager(t)
		before, _ := frameRange(t, e.out)
		e.hasWithdrawn.Store(true)
		playAll(460, 470, o, e.out)
		if !isStarting(*o.current.Load()) {
			t.Fatal("the successor has published a playlist of its own")
		}
		o.acceptOffer(t.Context(), "b")
		playAll(470, 500, o)
		if first, _ := frameRange(t, o); first != before {
			t.Errorf("the playlist starts at frame %d, and the old one at %d", first, before)
		}
	})
}

func TestColdStartContinuesNumbersAndTimestamps(t *testing.T) {
	// skipped is how many segments after the open one players may have had media of.
	f := func(name string, last func(*testing.T, *feedOutput), skipped int64) {
		synctest.Test(t, func(t *testing.T) {
			o, e := newPeerOfPackager(t)
			<-time.After(playlistTTL)
			last(t, o)
			playAll(460, 465, o, e.out)
			open, before := muxerOf(e.out).OpenSegment(), e.out.continuity()
			e.hasFailed.Store(true)
			o.feed.Flow.SourceLost()
			playAll(465, 700, o)
			standIn := muxerOf(o)
			all, _, err := standIn.Segments(t.Context())
			proxytest.Must(t, err)
			hasDiscontinuity := o.continuity().Breaks > before.Breaks
			step, limit := all[0].Start-open.Start, time.Duration(skipped)*gridInterval+2*keyframeMargin
			if all[0].Number != open.Number+skipped || step < 0 || step > limit || !hasDiscontinuity {
				t.Errorf("%s: %+v follows %+v; discontinuity: %t", name, all[0], open, hasDiscontinuity)
			}
			e.hasFailed.Store(false)
			playAll(700, 850, o)
			if muxerOf(o) != standIn {
				t.Errorf("%s: the return of the old packager has started another playlist", name)
			}
		})
	}
	f("a player has the last playlist", func(t *testing.T, o *feedOutput) { textOf(t, o, "/"+hls.StandardPlaylist) }, 0)
	f("no player has reloaded since the last segment", func(*testing.T, *feedOutput) {}, 0)
	f("a player loads parts", loadPart, 1)
}

// The old packager has a player of its own, whose playlist is newer than the last one that the stand-in has fetched.
func TestStandInKeepsAPlaylistThatAllPlayersCanFollow(t *testing.T) {
	const failsAt = 730
	f := func(name string, load func(*testing.T, *feedOutput), cutOffFor int, wantsKept bool) {
		synctest.Test(t, func(t *testing.T) {
			o, e := newPeerOfPackager(t)
			playAll(460, failsAt-100, o, e.out)
			load(t, e.out)
			textOf(t, o, indexName)
			playAll(failsAt-100, failsAt, o, e.out)
			e.hasFailed.Store(true)
			o.feed.Flow.SourceLost()
			playAll(failsAt, failsAt+cutOffFor, o, e.out)
			load(t, e.out)
			playAll(failsAt+cutOffFor, 1000, o)
			standIn := muxerOf(o)
			e.hasFailed.Store(false)
			playAll(1000, 1150, o)
			if isKept := muxerOf(o) == standIn; isKept != wantsKept {
				t.Errorf("%s: the stand-in has kept its playlist: %t", name, isKept)
			}
		})
	}
	reload := func(t *testing.T, o *feedOutput) { textOf(t, o, plainPlaylist) }
	f("it has segments", reload, 0, true)
	f("it has parts", loadPart, 0, true)
	f("it has the stand-in's first segment", reload, 100, false)
	f("it has parts of that", loadPart, 100, false)
}

func TestPlaylistEndReachesAThirdEdge(t *testing.T) {
	for _, hasParts := range []bool{false, true} {
		h, want := http.Header{}, playlistEnd{position{7, time.Second}, hasParts, map[string]int64{"video-1": 5}}
		want.addTo(h)
		if got := parsePlaylistEnd(h); !reflect.DeepEqual(got, want) {
			t.Errorf("got %#v, want %#v", got, want)
		}
	}
}

// Sealing turns the first frames of a recording into a window, although no player has seen them.
func TestPackagerKeepsItsPlaylistAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &packagingEdge{}
		e.Upstream = proxytest.Env(t).Upstream
		o := newRecordedRadio(t, e)
		e.hasFailed.Store(true)
		playAll(0, 5, o)
		_, err := o.ensureBackend()
		proxytest.Must(t, err)
		playAll(5, 100, o)
		if !isStarting(*o.current.Load()) {
			t.Fatal("the stand-in has a playlist")
		}
		if windows := o.yieldTo("b", false); len(windows) > 0 {
			t.Error("the packager gets a second window, and has to start a third playlist")
		}
	})
}

// A packager that returns has the frames that its stand-in has missed.
func TestStandInKeepsThePullOnlyOnceItHasAPlaylist(t *testing.T) {
	f := func(frames int, wantsYield bool) {
		synctest.Test(t, func(t *testing.T) {
			e := &packagingEdge{}
			e.Upstream = proxytest.Env(t).Upstream
			e.hasFailed.Store(true)
			o := newRadio(t, e, 0)
			kind := &live.OutputKind[*feedOutput]{New: func(*live.Feed) *feedOutput { return o }}
			_, err := kind.Of(o.feed).ensureBackend()
			proxytest.Must(t, err)
			playAll(0, frames, o)
			e.hasFailed.Store(false)
			if _, yields := o.feed.PreferredHolder(); yields != wantsYield {
				t.Errorf("after %d frames, the other edge gets the stream back: %t", frames, yields)
			}
		})
	}
	f(100, true)
	f(250, false)
}

func TestResumedPackagerReadsGossipBeforeItTakesWindows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		standIn := newRadio(t, nil, 0)
		o := newRadio(t, standInUpstream{Upstream: proxytest.Env(t).Upstream, standIn: standIn}, 0)
		o.cfg.stalls = &stallDetector{}
		_, err := o.ensureBackend()
		proxytest.Must(t, err)
		playAll(0, 300, o)
		_, err = o.ensureBackend()
		proxytest.Must(t, err)
		hasYielded := func() bool { synctest.Wait(); return standIn.successor != "" }
		standIn.successor = ""
		o.cfg.stalls.resumedAt.Store(time.Now())
		o.askAgain(0)
		if hasYielded() {
			t.Error("it has taken the window of an edge that may have a better claim")
		}
		playAll(300, 340, o)
		if !hasYielded() {
			t.Error("it has not asked for the window")
		}
	})
}

// Without a player of its own, the stand-in does not know the discontinuity sequence of the failed packager.
func TestPlayersOfAReturningPackagerSeeADiscontinuity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &packagingEdge{}
		e.Upstream = proxytest.Env(t).Upstream
		e.out, e.feeds = newRadio(t, nil, 0), livetest.NewRegistry(t, live.RegistryConfig{}, nil)
		_, err := e.out.ensureBackend()
		proxytest.Must(t, err)
		playAll(0, 350, e.out)
		theirs := e.out.continuity()
		e.hasFailed.Store(true)
		<-time.After(10 * time.Second) // the Unix time passes their media sequence
		o := newRadio(t, e, 0)
		_, err = o.ensureBackend()
		proxytest.Must(t, err)
		playAll(850, 1100, o)
		e.hasFailed.Store(false)
		playAll(1100, 1400, o)
		if first := o.continuity().Breaks - 1; first < theirs.Breaks {
			t.Errorf("discontinuity sequence %d follows %d", first, theirs.Breaks-1)
		}
	})
}

// The recording waits for a failed edge from the time of its own start. That edge may have frames that this one lacks.
func TestStandInRecordsOnlyOnceItHasAPlaylist(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var recorders sync.WaitGroup
		t.Cleanup(recorders.Wait)
		e := &packagingEdge{}
		e.Upstream = proxytest.Env(t).Upstream
		e.hasFailed.Store(true)
		o := newRecordedRadio(t, e)
		_, err := o.ensureBackend()
		proxytest.Must(t, err)
		isRecording := func() bool {
			o.keepRecording(&recorders)
			o.mu.Lock()
			defer o.mu.Unlock()
			return o.recorder != nil
		}
		playAll(0, 50, o)
		if isRecording() {
			t.Error("the recording has started without a playlist")
		}
		playAll(50, 250, o)
		if !isRecording() {
			t.Error("the playlist is not recorded")
		}
	})
}

// Both edges have a playlist, so a third one follows, and nothing continues the open segment of the stand-in.
func TestStandInRecordsItsOpenSegmentWhenThePackagerReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var recorders sync.WaitGroup
		t.Cleanup(recorders.Wait)
		e := &packagingEdge{}
		e.Upstream = proxytest.Env(t).Upstream
		e.out, e.feeds = newRadio(t, nil, 0), livetest.NewRegistry(t, live.RegistryConfig{}, nil)
		_, err := e.out.ensureBackend()
		proxytest.Must(t, err)
		playAll(0, 350, e.out)
		e.hasFailed.Store(true)
		o := newRecordedRadio(t, e)
		_, err = o.ensureBackend()
		proxytest.Must(t, err)
		const returnsAt, partFrames = 760, 25
		playAll(350, returnsAt, o)
		o.keepRecording(&recorders)
		recorded := muxerOf(o)
		e.hasFailed.Store(false)
		playAll(returnsAt, returnsAt+partFrames, o)

		all, _, _ := recorded.Segments(t.Context()) // it has ended
		tail := all[len(all)-1].Tracks()[0].Append(nil)
		last := int(binary.BigEndian.Uint16(tail[len(tail)-2:]))
		if muxerOf(o) == recorded || last < returnsAt-partFrames {
			t.Errorf("the recording ends with frame %d", last)
		}
	})
}

// Giving way then would leave the packager with two windows, and make it start a third playlist.
func TestStandInKeepsTheStreamIfThePackagerReturnsWithItsPlaylist(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, e := newPeerOfPackager(t)
		synctest.Wait()
		e.isBack = func() bool { return o.localBackend() != nil && !isStarting(o.localBackend()) }
		e.hasFailed.Store(true)
		playAll(460, 700, o)
		if e.hasFailed.Load() || o.localBackend() == nil {
			t.Errorf("the stream is packaged by %q, and the old packager is back: %t", o.backend().edge(), !e.hasFailed.Load())
		}
	})
}

func TestStandInKeepsTheStream(t *testing.T) {
	f := func(name string, hasServed, wantsSamePlaylist bool) {
		synctest.Test(t, func(t *testing.T) {
			o, e := newPeerOfPackager(t)
			e.hasFailed.Store(true)
			if hasServed {
				playAll(460, 700, o, e.out)
				textOf(t, e.out, "/"+hls.StandardPlaylist)
			} else {
				playAll(460, 700, o)
			}
			before, theirs := muxerOf(o), e.out.continuity()
			e.hasFailed.Store(false)
			playAll(700, 850, o)
			if (*o.current.Load()).edge() != "" || o.continuity().Number < theirs.Number {
				t.Fatalf("%s: the stream has moved back, or its numbers have", name)
			}
			if isSame := muxerOf(o) == before; isSame != wantsSamePlaylist {
				t.Errorf("%s: the playlist goes on: %t", name, isSame)
			}
		})
	}
	f("after a stall", false, true)
	f("after a partition", true, false)
}

// The stream has no frames while the edge of its only encoder is away.
func TestEdgeWithTheEncoderKeepsTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, e := newPeerOfPackager(t)
		before := muxerOf(e.out)
		e.hasFailed.Store(true)
		o.Flush(nil)
		<-time.After(5 * time.Second)
		o.Flush(nil)
		e.hasFailed.Store(false)
		playAll(460, 600, o, e.out)
		if (*o.current.Load()).edge() != "b" || muxerOf(e.out) != before {
			t.Error("the playlist has moved or started over")
		}
	})
}

func TestSequenceNumbersPassThoseThatPeersHaveSeen(t *testing.T) {
	f := func(name, header string, wantsRestart bool) {
		synctest.Test(t, func(t *testing.T) {
			o := newRadio(t, nil, 0)
			_, err := o.ensureBackend()
			proxytest.Must(t, err)
			playRadio(o, 0, 300)
			ahead := o.continuity()
			ahead.Number += 1000
			h := http.Header{continuityHeader: {ahead.String()}, header: {strconv.FormatInt(ahead.Number, 10)}}
			o.adoptContinuity(h)
			playRadio(o, 300, 450)
			if hasRestarted := o.continuity().Number >= ahead.Number; hasRestarted != wantsRestart {
				t.Errorf("%s: the number is %d, and the peer's %d", name, o.continuity().Number, ahead.Number)
			}
		})
	}
	f("players have seen them", seenHeader, true)
	f("a stand-in has never published them", "Other", false)
}

func TestPackagerWaitsForGossipOnlyAfterItsOwnStall(t *testing.T) {
	f := func(name string, isRunning bool) {
		synctest.Test(t, func(t *testing.T) {
			o := newRadio(t, standInUpstream{Upstream: proxytest.Env(t).Upstream, standIn: newRadio(t, nil, 0)}, 0)
			o.cfg.stalls = &stallDetector{}
			_, err := o.ensureBackend()
			proxytest.Must(t, err)
			playRadio(o, 0, 300)
			var wg sync.WaitGroup
			defer wg.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			o.cfg.stalls.beat(time.Now())
			if !isRunning {
				<-time.After(4 * time.Second)
			}
			wg.Go(func() { o.cfg.stalls.run(ctx) })
			if isRunning {
				<-time.After(4 * time.Second)
			}
			playlist := func() []byte {
				a, err := muxerOf(o).Get(t.Context(), hls.LowLatencyPlaylist, nil)
				proxytest.Must(t, err)
				return a.Pieces[0]
			}
			before := playlist()
			playRadio(o, 300, 325)
			if hasPublished := !bytes.Equal(playlist(), before); hasPublished != isRunning {
				t.Errorf("%s: published at once: %t", name, hasPublished)
			}
			playRadio(o, 325, 350)
			if bytes.Equal(playlist(), before) {
				t.Errorf("%s: the playlist stands", name)
			}
		})
	}
	f("the process has stalled", false)
	f("the source has paused", true)
}
