package hlssource

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/live/livetest"
)

// framesPerSegment is the number of 26 ms MP3 frames in a two-second segment.
const framesPerSegment = 77

// mp3Segment returns segment n of a packed audio stream: an ID3 tag and consecutively numbered frames.
func mp3Segment(n int) []byte {
	b := append([]byte("ID3\x04\x00\x00\x00\x00\x00\x3f"), make([]byte, 63)...)
	for i := range framesPerSegment {
		f := make([]byte, 417)
		copy(f, "\xff\xfb\x90\xc4")
		binary.BigEndian.PutUint32(f[100:], uint32(n*framesPerSegment+i))
		b = append(b, f...)
	}
	return b
}

// An mp3Sink is a tsSink that records the numbers of MP3 frames.
type mp3Sink struct{ tsSink }

func (a *mp3Sink) Packet(_ int, pkt []byte, now time.Time) {
	if !a.last.IsZero() {
		a.maxGap = max(a.maxGap, now.Sub(a.last))
	}
	a.last = now
	if a.got = append(a.got, int(binary.BigEndian.Uint32(rtp.Payload(pkt)[4+100:]))); len(a.got) == a.limit {
		a.cancel()
	}
}

// Packed audio segments are played in order and in real time. After a reconnect, the source resumes where it stopped.
func TestPackedAudio(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &playlistServer{start: time.Now()}
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) { s.writePlaylist(w, s.newest(), "") })
		s.HandleFunc("/{n}", func(w http.ResponseWriter, r *http.Request) {
			n := 0
			fmt.Sscan(r.PathValue("n"), &n) //nolint:errcheck // segment 0 by default
			w.Write(mp3Segment(n))          //nolint:errcheck // in memory
		})
		var before live.Source
		next := framesPerSegment // playback starts three segments from the end
		for _, segments := range []int{5, 3} {
			ctx, end := context.WithTimeout(t.Context(), time.Minute)
			defer end()
			source := s.open(t, ctx, end)
			if before != nil {
				source.(live.ResumableSource).Follow(before.(live.ResumableSource))
			}
			before = source
			sink, began := &mp3Sink{tsSink{limit: segments*framesPerSegment + 1, cancel: end}}, time.Now()
			err := source.Run(ctx, sink)
			if took := time.Since(began); !errors.Is(err, context.Canceled) ||
				took.Round(time.Second) != time.Duration(segments)*2*time.Second {
				t.Errorf("%d segments of 2 s took %v: %v", segments, took, err)
			}
			if !slices.Equal(sink.got, livetest.Sequence(next, sink.limit)) || sink.maxGap > time.Second {
				t.Errorf("%d frames from %d with a gap of %v, want %d from %d", len(sink.got), sink.got[0],
					sink.maxGap, sink.limit, next)
			}
			next += segments * framesPerSegment // the one frame of the next segment does not count as played
		}
	})
}

// If the audio rendition cannot be played, Missing reports it, unless the video segments contain audio.
func TestMissingAudioIsReported(t *testing.T) {
	clip := livetest.Clip(t)
	for _, segment := range [][]byte{clip, tsSegment(1)} {
		s := &playlistServer{start: time.Now()}
		s.HandleFunc("/list", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, "#EXTM3U\n#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"a\",URI=\"audio\"\n"+
				"#EXT-X-STREAM-INF:BANDWIDTH=2,AUDIO=\"a\"\nvideo\n")
		})
		s.HandleFunc("/video", func(w http.ResponseWriter, _ *http.Request) { s.writePlaylist(w, 3, "") })
		s.HandleFunc("/{n}", func(w http.ResponseWriter, _ *http.Request) {
			w.Write(segment) //nolint:errcheck // in memory
		})
		ctx, end := context.WithCancel(t.Context())
		defer end()
		source := s.open(t, ctx, end).Features()
		if missing := source.Missing(); (missing == "") != (len(segment) == len(clip)) {
			t.Errorf("a segment of %d bytes: Missing() = %q", len(segment), missing)
		}
	}
}
