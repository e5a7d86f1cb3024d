package vod

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/vod/playout"
	"weir/splitter/splittertest"
)

// fakeCache stands in for the cache. It serves one file per asset directory.
type fakeCache map[string][]byte

func (c fakeCache) ServeRTSP(context.Context, *proxy.RTSPConn) {}

func (c fakeCache) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	dir, _, _ := strings.Cut(r.URL.Path[1:], "/")
	if c[dir] == nil {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Etag", `"`+dir+`"`)
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(c[dir]))
}

// newLibrary returns a library with one mount for each file, with the given mount options.
func (c fakeCache) newLibrary(t *testing.T, option string) *Library {
	t.Helper()
	var o Options
	for _, name := range slices.Sorted(maps.Keys(c)) {
		o.Mounts = append(o.Mounts, "/"+name+"=http://origin/"+name+".mp4"+option)
	}
	x, err := New(o, &proxytest.Upstream{}, proxytest.Logger(t))
	proxytest.Must(t, err)
	x.ReadThrough(c)
	return x
}

// reuploadingCache serves one file, with an ETag that changes on every upload.
type reuploadingCache struct {
	fakeCache
	file    []byte
	uploads int
}

func (s *reuploadingCache) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Etag", fmt.Sprintf(`"%d"`, s.uploads))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(s.file))
}

// All viewers of an asset share one index, even if it was reopened after an eviction or a re-upload.
func TestViewersShareOneIndex(t *testing.T) {
	all := fakeCache{"one": splittertest.FragmentedMP4(8), "two": splittertest.FragmentedMP4(9)}
	x := all.newLibrary(t, "")
	x.assets.Capacity = 1
	open := func(name string) *parsedAsset {
		t.Helper()
		entry, _ := x.find("/" + name + "/")
		o, _, err := x.open(t.Context(), entry, 0, true)
		proxytest.Must(t, err)
		return o
	}
	first := open("one")
	open("two")
	if again := open("one"); again == first || again.asset != first.asset {
		t.Error("an evicted asset has two indexes")
	}
	origin := &reuploadingCache{file: all["one"]}
	x.ReadThrough(origin)
	for origin.uploads = range 3 {
		if again := open("one"); again == first || again.asset != first.asset {
			t.Errorf("an asset has two indexes after %d uploads", origin.uploads+1)
		}
	}
	origin.file, origin.uploads = all["two"], 3
	if open("one").asset == first.asset {
		t.Error("a replaced file kept the old index")
	}
}

// clockCheckingSink checks that every video frame arrives when the schedule says it should.
type clockCheckingSink struct {
	t        *testing.T
	schedule *playoutSource
	seq      map[int]uint16
	titles   []string
	frames   int
}

func (s *clockCheckingSink) Title(title string)         { s.titles = append(s.titles, title) }
func (s *clockCheckingSink) Lost(int)                   {}
func (s *clockCheckingSink) Report(int, uint64, uint32) {}
func (s *clockCheckingSink) Packet(track int, pkt []byte, now time.Time) {
	if last, ok := s.seq[track]; ok && rtp.Seq(pkt) != last+1 {
		s.t.Errorf("track %d: sequence number %d follows %d", track, rtp.Seq(pkt), last)
	}
	s.seq[track] = rtp.Seq(pkt)
	n, itemStart := splittertest.FrameNumber(rtp.Payload(pkt))
	if track != 0 || !itemStart {
		return
	}
	at := playout.TimeOfTimestamp(rtp.Timestamp(pkt), 90000, now)
	_, offset := s.schedule.position(at.Add(time.Millisecond))
	if off := offset.Seconds() - float64(n)/splittertest.VideoFrameRate; math.Abs(off) > 0.002 {
		s.t.Fatalf("frame %d has a PTS of %.3f s", n, offset.Seconds())
	}
	if late := now.Sub(at); late > 2*time.Second || late < -200*time.Millisecond {
		s.t.Fatalf("frame %d is %v late", n, late)
	}
	s.frames++
}

// A linear channel plays each frame on time, skips missing assets, and loops after the last one.
func TestLinearChannelFollowsTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := fakeCache{"a": splittertest.FragmentedMP4(8), "b": splittertest.FragmentedMP4(13)}.newLibrary(t, "")
		file := filepath.Join(t.TempDir(), "one.yaml")
		proxytest.Must(t, os.WriteFile(file, []byte("- /a\n- /none\n- /b # the second one\n"), 0o600))
		p, err := x.linearSchedule(t.Context(), file)
		proxytest.Must(t, err)
		s := &clockCheckingSink{t: t, schedule: p, seq: map[int]uint16{}}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Second)
		defer cancel()
		if err := p.Run(ctx, s); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Run returned %v", err)
		}
		if s.frames < 50*splittertest.VideoFrameRate || len(s.titles) < 5 || s.titles[0] == s.titles[1] {
			t.Errorf("%d frames of %q", s.frames, s.titles)
		}
	})
}

// An asset that cannot be on a linear channel gets an error with the reason.
func TestCheckSchedulable(t *testing.T) {
	x := fakeCache{"a": splittertest.FragmentedMP4(8), "moment": splittertest.FragmentedMP4(1)}.newLibrary(t, "")
	first, err := x.OpenPresentation(t.Context(), "/a")
	proxytest.Must(t, err)
	other := *first
	other.RTPAsset = &playout.RTPAsset{Session: &sdp.Session{Media: slices.Clone(first.Session.Media)}}
	other.Session.Media[0].Encoding = "H265"
	moment, err := x.OpenPresentation(t.Context(), "/moment")
	proxytest.Must(t, err)
	f := func(s *Presentation, want string) {
		t.Helper()
		if got := fmt.Sprint(checkSchedulable([]*Presentation{first}, s)); !strings.Contains(got, want) {
			t.Errorf("%s, want %s", got, want)
		}
	}
	f(first, "<nil>")
	f(nil, "asset not found")
	f(moment, "shorter than 2s")
	f(&other, "H265/90000 and opus/48000/2 instead of H264/90000 and")
}

// An AudioSpecificConfig that signals "no SBR" matches the same one without the signal.
func TestEquivalentAACConfigs(t *testing.T) {
	f := func(a, b string, want bool) {
		t.Helper()
		session := func(config string) *sdp.Session {
			s, err := sdp.Parse([]byte("v=0\r\nm=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/48000/1\r\n" +
				"a=fmtp:97 mode=AAC-hbr;config=" + config + "\r\n"))
			proxytest.Must(t, err)
			return s
		}
		if got := sdp.Compatible(session(a), session(b), false); got != want {
			t.Errorf("%s and %s: %v, want %v", a, b, got, want)
		}
	}
	f("1188", "118856e500", true)
	f("1188", "1190", false)
	f("1310", "131056e59d4800", false) // SBR is present
}

// All near-VOD channels of an asset have the same RTP timestamps at any time.
func TestChannelsShareTheirClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := fakeCache{"a": splittertest.FragmentedMP4(40)}.newLibrary(t, "#mode=near,every=10s")
		for _, at := range []string{"/a/near/0", "/a/near/3"} {
			of, upstream := x.Channel(at)
			if of != "/a" || upstream == nil {
				t.Fatalf("%s is a channel of %q", at, of)
			}
			link, err := upstream.DialRTSP(t.Context(), proxy.DialRequest{Path: at})
			proxytest.Must(t, err)
			source, err := link.Conn.(placeholderChannelConn).Open(t.Context())
			proxytest.Must(t, err)
			s := &clockCheckingSink{t: t, schedule: source.(*playoutSource), seq: map[int]uint16{}}
			ctx, cancel := context.WithTimeout(t.Context(), 45*time.Second)
			source.Run(ctx, s) //nolint:errcheck // it ends with the context
			cancel()
			if s.frames < 45*splittertest.VideoFrameRate {
				t.Errorf("%s: %d frames", at, s.frames)
			}
		}
		for _, at := range []string{"/a/near/x", "/a/near/04", "/b/near/0", "/near/0", "/a"} {
			if _, upstream := x.Channel(at); upstream != nil {
				t.Errorf("%s is a channel", at)
			}
		}
	})
}

// An asset shorter than minLoopDuration has no channels.
func TestShortAssetHasNoChannels(t *testing.T) {
	x := fakeCache{"a": splittertest.FragmentedMP4(1)}.newLibrary(t, "#mode=near")
	if s, err := x.OpenPresentation(t.Context(), "/a"); err != nil || s.Near {
		t.Errorf("got %+v, %v; want an on-demand presentation", s, err)
	}
	if _, err := x.nvodSchedule(t.Context(), "/a", 0); err == nil || proxy.Refused(err).Reason != proxy.NotFound {
		t.Errorf("opening a channel: %v, want not-found", err)
	}
}

// The reason why an asset is unplayable is logged once, however often players retry.
func TestUnplayableAssetIsLoggedOnce(t *testing.T) {
	x := fakeCache{"a": splittertest.FragmentedMP4(4)[:500]}.newLibrary(t, "")
	core, message := observer.New(zap.WarnLevel)
	x.log = zap.New(core)
	for range 3 {
		if _, err := x.OpenPresentation(t.Context(), "/a"); err == nil {
			t.Fatal("a truncated file was opened")
		}
	}
	if message.Len() != 1 {
		t.Errorf("logged %d times, want 1", message.Len())
	}
}
