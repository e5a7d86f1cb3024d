package hlssource

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/playlist"
	"weir/proxy/format/rtp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/live/livetest"
)

// expectSegments plays /list, and checks that ten segments from first on arrive without a pause.
func (s *playlistServer) expectSegments(t *testing.T, first int) {
	t.Helper()
	var want []int
	for n := range 10 {
		want = append(want, livetest.TSNumbers(tsSegment(first+n))...)
	}
	ctx, end := context.WithTimeout(t.Context(), time.Minute)
	defer end()
	sink := &tsSink{limit: len(want), cancel: end}
	if err := s.open(t, ctx, end).Run(ctx, sink); !slices.Equal(sink.got, want) || sink.maxGap > time.Second {
		t.Errorf("%v with a gap of %v (%v), want %v", sink.got, sink.maxGap, err, want)
	}
}

// Playback starts three target durations before the end (RFC 8216 §6.3.3), and reloads are a target duration apart
// (§6.3.4) if the playlist is long enough for that.
func TestStartAndReloadTiming(t *testing.T) {
	f := func(tags string, listed, wantFirst int, wantInterval time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			s := &playlistServer{start: time.Now()}
			var loads []time.Duration
			s.HandleFunc("/", s.serveSegment)
			s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
				loads = append(loads, time.Since(s.start))
				first := s.newest() + 17 - listed
				fmt.Fprintf(w, "#EXTM3U\n%s\n#EXT-X-MEDIA-SEQUENCE:%d\n", tags, first)
				for n := range listed {
					fmt.Fprintf(w, "#EXTINF:2,\n/%d\n", first+n)
				}
			})
			s.expectSegments(t, wantFirst)
			for i := 1; i < max(len(loads), 2); i++ {
				if d := loads[i] - loads[i-1]; d < wantInterval || d > wantInterval+2*time.Second {
					t.Errorf("%s: loads at %v, want an interval of %v", tags, loads, wantInterval)
				}
			}
		})
	}
	f("#EXT-X-TARGETDURATION:2", 6, 17, 2*time.Second)
	f("#EXT-X-TARGETDURATION:10", 20, 5, 10*time.Second)
	f("#EXT-X-TARGETDURATION:10", 15, 5, 10*time.Second)
	f("#EXT-X-TARGETDURATION:10", 3, 17, 2*time.Second)
	f("#EXT-X-TARGETDURATION:2", 1, 19, 500*time.Millisecond)
	f("#EXT-X-TARGETDURATION:2\n#EXT-X-SERVER-CONTROL:HOLD-BACK=12", 10, 14, 2*time.Second)
}

func TestUnchangedPlaylistIsReloadedSooner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &playlistServer{start: time.Now()}
		var loads []time.Duration
		s.HandleFunc("/", s.serveSegment)
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			loads = append(loads, time.Since(s.start)/time.Second)
			s.writePlaylist(w, 3, "")
		})
		ctx, end := context.WithTimeout(t.Context(), 4500*time.Millisecond)
		defer end()
		s.open(t, ctx, end).Run(ctx, &tsSink{limit: 1000}) //nolint:errcheck // it ends with ctx
		if want := []time.Duration{0, 2, 3, 4}; !slices.Equal(loads, want) {
			t.Errorf("loads at seconds %d, want %d", loads, want)
		}
	})
}

// Tokens reach the segment URLs through variables, and are renewed from the configured URL when they expire.
func TestTokens(t *testing.T) {
	const variant = "#EXTM3U\n#EXT-X-DEFINE:NAME=\"t\",VALUE=\"TOKEN\"\n#EXT-X-STREAM-INF:BANDWIDTH=1\n"
	f := func(name, list, define string, checksPlaylist bool, status int) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &playlistServer{start: time.Now()}
				isRefused := func(w http.ResponseWriter, r *http.Request) bool {
					until, _ := strconv.Atoi(r.FormValue("t"))
					if until < s.newest() {
						w.WriteHeader(status)
					}
					return until < s.newest()
				}
				s.HandleFunc("/list", func(w http.ResponseWriter, r *http.Request) {
					text := strings.ReplaceAll(list, "TOKEN", strconv.Itoa(s.newest()+2))
					if text[0] == '/' {
						http.Redirect(w, r, text, http.StatusFound)
					}
					fmt.Fprint(w, text)
				})
				s.HandleFunc("/media", func(w http.ResponseWriter, r *http.Request) {
					if checksPlaylist && isRefused(w, r) {
						return
					}
					first := s.newest() - 2
					fmt.Fprintf(w, "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-DEFINE:%s=\"t\"\n", define)
					fmt.Fprintf(w, "#EXT-X-MEDIA-SEQUENCE:%d\n", first)
					for n := range 3 {
						fmt.Fprintf(w, "#EXTINF:2,\n/%d?t={$t}\n", first+n)
					}
				})
				s.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
					if !isRefused(w, r) {
						s.serveSegment(w, r)
					}
				})
				s.expectSegments(t, 1)
			})
		})
	}
	f("in the variant's URL", variant+"media?t={$t}\n", "QUERYPARAM", true, http.StatusForbidden)
	f("answered with 410", variant+"media?t={$t}\n", "QUERYPARAM", true, http.StatusGone)
	f("imported, and checked only for segments", variant+"media\n", "IMPORT", false, http.StatusForbidden)
	f("in a redirect", "/media?t=TOKEN", "QUERYPARAM", false, http.StatusUnauthorized)
}

func TestUndefinedVariableIsNamed(t *testing.T) {
	if _, err := resolve(&url.URL{}, "1.ts?key={$key}"); err == nil || !strings.Contains(err.Error(), "{$key}") {
		t.Errorf("resolve = %v, want the variable's name", err)
	}
}

func TestVariantRanking(t *testing.T) {
	f := func(best string, others ...string) { // the others have more bandwidth
		t.Helper()
		h := &playlist.HLS{}
		for i, codecs := range append([]string{best}, others...) {
			h.Variants = append(h.Variants, playlist.Variant{Bandwidth: int64(i), Codecs: codecs})
		}
		if got := variantAt(h, 0).Codecs; got != best {
			t.Errorf("%q is chosen, want %q", got, best)
		}
	}
	f("avc1.42c00c,mp4a.40.2,stpp.ttml.im1t", "mp4a.40.2")
	f("wvtt, mp4a.40.2, hvc1.1", "mp4a.40.2", "av01.0,mp4a.40.2", "dvh1.05,mp4a.40.2", "avc1.64,ec-3")
	f("avc1.64,ec-3", "mp4a.40.2", "avc1.64,ac-4")
	f("", "mp4a.40.2")
}

// A variant that fails is replaced by the next. When the playlist is loaded again, the choice stays.
func TestBackupVariant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, lists, loads := &playlistServer{start: time.Now()}, 0, 0
		s.HandleFunc("/", s.serveSegment)
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			if lists++; lists > 2 {
				w.WriteHeader(http.StatusForbidden) // this URL expires, too
			}
			fmt.Fprint(w, "#EXTM3U\n#EXT-X-STREAM-INF:BANDWIDTH=9\ndead\n#EXT-X-STREAM-INF:BANDWIDTH=9\nbackup\n")
		})
		s.HandleFunc("/backup", func(w http.ResponseWriter, _ *http.Request) {
			if loads++; loads%4 >= 2 { // twice in a row
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			s.writePlaylist(w, s.newest(), "")
		})
		s.expectSegments(t, 1)
	})
}

// A breakSink records a transport stream, and the offsets of its discontinuities.
type breakSink struct {
	livetest.RTPValidatingSink
	ts     []byte
	breaks []int
}

func (b *breakSink) Packet(_ int, pkt []byte, _ time.Time) { b.ts = append(b.ts, rtp.Payload(pkt)...) }
func (b *breakSink) Discontinuity()                        { b.breaks = append(b.breaks, len(b.ts)) }

// playFor plays a playlist that never changes.
func (s *playlistServer) playFor(t *testing.T, d time.Duration, list string) *breakSink {
	s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, list) })
	ctx, end := context.WithTimeout(t.Context(), d)
	defer end()
	sink := &breakSink{}
	s.open(t, ctx, end).Run(ctx, sink) //nolint:errcheck // it ends with ctx
	return sink
}

func TestDiscontinuitiesAreAnnounced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &playlistServer{}
		s.HandleFunc("/", s.serveSegment)
		sink := s.playFor(t, time.Minute, "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:2,\n1\n#EXTINF:2,\n2\n"+
			"#EXT-X-DISCONTINUITY\n#EXTINF:2,\n9\n#EXTINF:2,\nmissing\n#EXTINF:2,\n11\n")
		if n := len(tsSegment(1)); !slices.Equal(sink.breaks, []int{2 * n, 3 * n}) {
			t.Errorf("discontinuities at %v, with segments of %d bytes", sink.breaks, n)
		}
	})
}

// MPEG-TS segments get the PAT and PMT of their EXT-X-MAP, with continuous counters.
func TestMapWithTSSegments(t *testing.T) {
	clip := livetest.Clip(t)[:200*tsrtp.PacketSize]
	psi, media := mpegts.PSIPackets(clip), []byte(nil)
	for p := range slices.Chunk(clip, tsrtp.PacketSize) {
		if pid := tsrtp.PID(p); pid != 0 && pid != tsrtp.PID(psi[tsrtp.PacketSize:]) {
			media = append(media, p...)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		s := &playlistServer{}
		for path, b := range map[string][]byte{"/psi": psi, "/media": media} {
			s.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
				_, err := w.Write(b)
				proxytest.Must(t, err)
			})
		}
		sink := s.playFor(t, time.Minute,
			"#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MAP:URI=\"psi\"\n"+strings.Repeat("#EXTINF:2,\nmedia\n", 3))
		var counters []byte
		for p := range slices.Chunk(sink.ts, tsrtp.PacketSize) {
			if tsrtp.PID(p) == 0 {
				counters = append(counters, p[3]&15)
			}
		}
		if !bytes.Equal(counters, []byte{0, 1, 2}) || len(sink.ts) != 3*(len(psi)+len(media)) {
			t.Errorf("%d bytes, with PATs %v", len(sink.ts), counters)
		}
	})
}
