package vod

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/splitter/internal/vod/asset/index"
)

// assetWithSegments returns an asset whose segments have the given durations in seconds.
func assetWithSegments(duration ...float64) *index.Asset {
	f := &index.Asset{Version: "ab"}
	at := 80 * time.Millisecond
	for _, l := range duration {
		d := time.Duration(l * float64(time.Second))
		f.Segments = append(f.Segments, index.Segment{Begins: at, Lasts: d})
		at += d
		f.Loop += d
	}
	return f
}

// Each -vod.nvod-join policy picks the closest channel on its side of the wanted position.
func TestPickChannel(t *testing.T) {
	c := newCarousel(assetWithSegments(slices.Repeat([]float64{4}, 900)...), defaultStagger) // one hour
	if c.count != 12 {
		t.Fatalf("%d channels, want 12", c.count)
	}
	now := time.Unix(7*3600+60, 0) // channel 0 is at 1:00, and channel 1 at 6:00
	f := func(policy string, seconds, want int) {
		t.Helper()
		if got := c.pickChannel(policy, time.Duration(seconds)*time.Second, now); got != want {
			t.Errorf("%s to %d s: channel %d, want %d", policy, seconds, got, want)
		}
	}
	f("closest", 0, 0)
	f("closest", 60, 0)
	f("closest", 209, 0)
	f("closest", 210, 0)
	f("closest", 211, 1)
	f("closest", 3599, 11)
	f("next", 61, 1)
	f("next", 360, 1)
	f("next", 3599, 11) // no channel is later
	f("prior", 359, 0)
	f("prior", 3599, 11)
	f("prior", 0, 0) // no channel is earlier
}

// Channels follow the stagger, but a short asset still gets four if they can be 10 s apart.
func TestChannelCount(t *testing.T) {
	f := func(duration, stagger time.Duration, want int) {
		t.Helper()
		if n := ChannelCount(duration, stagger); n != want {
			t.Errorf("%v, every %v: %d channels, want %d", duration, stagger, n, want)
		}
	}
	f(2*time.Hour, defaultStagger, 24)
	f(2*time.Hour, 2*time.Minute, 60)
	f(7*time.Minute, defaultStagger, 4)
	f(4*time.Minute, defaultStagger, 4)
	f(25*time.Second, defaultStagger, 3)
	f(10*time.Second, defaultStagger, 1)
	f(2*time.Second, defaultStagger, 1)
}

var datedSegment = regexp.MustCompile(`#EXT-X-PROGRAM-DATE-TIME:(\S+)\n#EXTINF:([0-9.]+),\n(\S+)`)

// In a channel's playlist, sequence numbers, dates and names stay consistent across reloads and loops.
func TestChannelPlaylistIsContinuous(t *testing.T) {
	c := newCarousel(assetWithSegments(4, 5, 4, 1.5), defaultStagger)
	now := time.Unix(1800000000, 123456789)
	numbers := map[string]int{}
	newest, dates := 0, map[int]time.Time{}
	duration := map[int]time.Duration{}
	for range 100 {
		text := string(c.playlist(0, 0, index.AllTracks, now).AppendHLS(nil))
		_, rest, _ := strings.Cut(text, "MEDIA-SEQUENCE:")
		number, _ := strconv.Atoi(rest[:strings.IndexByte(rest, '\n')])
		all := datedSegment.FindAllStringSubmatch(text, -1)
		for i, s := range all {
			at, err := time.Parse(time.RFC3339, s[1])
			seconds, _ := strconv.ParseFloat(s[2], 64)
			if p, ok := parseSegmentName(s[3]); !ok || !c.isCurrentLoop(p.loop, now) || !c.isCurrentLoop(p.loop,
				now.Add(time.Hour)) || c.isCurrentLoop(p.loop+10, now) || c.isCurrentLoop(p.loop-300, now) {
				t.Fatalf("%s: its loop is refused, or a distant loop is accepted", s[3])
			}
			if old, ok := numbers[s[3]]; err != nil || ok && old != number+i {
				t.Fatalf("%s has the sequence numbers %d and %d (%v)", s[3], old, number+i, err)
			}
			numbers[s[3]], dates[number+i], duration[number+i] = number+i, at, time.Duration(seconds*1e9)
		}
		last := number + len(all) - 1
		ahead := dates[last].Add(duration[last]).Sub(now)
		if last < newest || newest > 0 && last > newest+2 || ahead < 15*time.Second || ahead > 20*time.Second ||
			dates[number].After(now) {
			t.Fatalf("segment %d is followed by %d to %d, ending in %v; want three target durations", newest,
				number, last, ahead)
		}
		newest = last
		now = now.Add(time.Second)
	}
	for n := newest; dates[n-1] != (time.Time{}); n-- {
		if gap := dates[n].Sub(dates[n-1]) - duration[n-1]; gap.Abs() > 2*time.Millisecond {
			t.Errorf("segment %d starts %v after the end of the previous one", n, gap)
		}
	}
}
