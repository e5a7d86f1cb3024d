package hls

import (
	"strings"
	"testing"
	"time"

	"weir/splitter/internal/format/mp4"
)

// heldBytes returns how much media a muxer holds.
func heldBytes(m *Muxer) (n int64) {
	for _, f := range append(m.startup[:len(m.startup):len(m.startup)], m.pending...) {
		n += int64(len(f.Bytes))
	}
	for _, g := range m.segments {
		for _, p := range g.parts {
			n += int64(len(p.bytes))
		}
	}
	return n
}

// The media in memory stays within MaxBytes, whatever the timestamps and keyframes, and playlists stay usable.
func TestWindowIsBoundedInBytes(t *testing.T) {
	f := func(name string, maxBytes, want int64, frameSize int, frameDuration time.Duration, gop int) {
		t.Helper()
		m, camera := newTestMuxer(Options{MaxBytes: maxBytes, Window: 14 * time.Second}),
			newFragmentSource(frameDuration, gop)
		data, sequence := make([]byte, frameSize), 0.0
		for range 2 * want / int64(frameSize) {
			fragment := camera.next(1)[0]
			fragment.Bytes = data
			if m.Add(fragment); heldBytes(m) > want {
				t.Fatalf("%s: the muxer holds %d bytes, want at most %d", name, heldBytes(m), want)
			}
			if m.segments != nil {
				next := number(t, tag(get(t, m, StandardPlaylist), "MEDIA-SEQUENCE"))
				if next < sequence {
					t.Fatalf("%s: the media sequence went from %v to %v", name, sequence, next)
				}
				sequence = next
			}
		}
		if playlist := get(t, m, StandardPlaylist); strings.Count(playlist, "#EXTINF") < minWindowSegments {
			t.Errorf("%s: the playlist is too short:\n%s", name, playlist)
		}
	}
	const limit, frame = 16 << 20, 40 * time.Millisecond
	f("high bit rate", limit, limit, 64<<10, frame, 50)
	f("no keyframes", limit, limit, 64<<10, frame, 1<<30)
	f("stopped clock", limit, limit, 64<<10, 0, 25)
	f("slow clock, default limit", 0, 70<<20, 200_000, frame/90, 25)
}

// At 100 Mbit/s the default limit leaves the segments as they are, so that each starts with a keyframe.
func TestDefaultLimitFitsHighBitRate(t *testing.T) {
	m := newTestMuxer(Options{})
	const segmentSize = 2 * 100e6 / 8
	if m.segmentLimit(2*time.Second) < 2*segmentSize || m.windowLimit(18*time.Second) < 8*segmentSize {
		t.Errorf("the limits are %d and %d bytes", m.segmentLimit(2*time.Second), m.windowLimit(18*time.Second))
	}
}

// A stream in which every frame starts a segment has a bounded playlist, and so a bounded DASH timeline.
func TestSegmentCountIsBounded(t *testing.T) {
	m, camera := newTestMuxer(Options{Window: 14 * time.Second}), newFragmentSource(40*time.Millisecond, 1)
	m.Add(camera.next(100)...)
	camera.frameDuration = time.Millisecond
	for range 500 {
		camera.init = &mp4.InitSegment{}
		m.Add(camera.next(1)...)
	}
	if all, listed, err := m.Segments(t.Context()); err != nil || listed != maxShortSegments ||
		len(all) != listed+extraRetained {
		t.Errorf("%d segments, %d listed, want %d listed: %v", len(all), listed, maxShortSegments, err)
	}
}

// A peer's PlaylistContinuity is accepted only if a muxer can start with it.
func FuzzParseContinuity(f *testing.F) {
	for text, isValid := range map[string]bool{
		"part=0 segment=0 number=0 breaks=0":                     true,
		"part=327 segment=2 number=1798253200 breaks=3 later=1":  true,
		"part=61201 segment=60 number=1798253200 breaks=0":       true,
		"part=300 segment=0 number=1 breaks=0":                   false,
		"part=-1 segment=2 number=1 breaks=0":                    false,
		"part=9223372036855 segment=2 number=1 breaks=0":         false,
		"part=300 segment=2000000000 number=1 breaks=0":          false,
		"part=300 segment=2 number=9223372036854775807 breaks=0": false,
		"part=300 segment=2 number=1 breaks=9223372036854775807": false,
	} {
		if _, err := ParseContinuity(text); (err == nil) != isValid {
			f.Errorf("%s: the error is %v", text, err)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseContinuity(text)
		if err != nil {
			return
		}
		if again, err := ParseContinuity(c.String()); err != nil || again != c || c.Part > 0 && c.Segment < 1 {
			t.Fatalf("%v became %v: %v", c, again, err)
		}
	})
}
