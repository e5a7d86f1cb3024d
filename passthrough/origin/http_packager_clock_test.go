package origin

import (
	"encoding/binary"
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"
	"time"

	"weir/passthrough/internal/retime"
	"weir/proxy/proxytest"
)

// timedSegment returns segment n as packed audio, which is the shortest format with a timestamp.
func timedSegment(n int) string {
	start := retime.Ticks(0).Add(time.Duration(n) * feedSegment)
	owner := []byte("ID3 com.apple.streaming.transportStreamTimestamp\x00")
	return string(binary.BigEndian.AppendUint64(owner, uint64(start)))
}

func (p *feedPlayer) uriOf(i int) string {
	uri, _, _ := strings.Cut(p.listed[p.played[i].Sequence], " after ")
	return uri
}

// jumps returns by how much the timestamps leave their pace at each discontinuity.
func (p *feedPlayer) jumps() (all []time.Duration) {
	start := func(i int) retime.Ticks { return retime.ReadHead([]byte(p.contents[p.uriOf(i)])).Start }
	for i := 1; i < len(p.played); i++ {
		jump := start(i).Sub(start(i-1)) - feedSegment
		if p.played[i].Discontinuity != p.played[i-1].Discontinuity {
			all = append(all, jump)
		} else if jump != 0 {
			p.t.Errorf("%s: a jump of %v without a discontinuity", p.url, jump)
		}
	}
	return all
}

// failOver kills the packager in use, after it has set the other one ahead by lead segments.
func (f *feed) failOver(b *Balancer, lead int, players ...*feedPlayer) {
	inUse := f.originOf(b, players[0].viewer, players[0].url)
	first := f.packagers[inUse].first
	f.change(strings.Trim("ab", inUse), func(p *feedPackager) { p.first, p.isDown = first+lead, false })
	f.change(inUse, func(p *feedPackager) { p.isDown = true })
	play(b, 20, players...)
}

func TestRenditionsNeverStepBack(t *testing.T) {
	for _, lead := range []int{-15, -300, 30_000} { // the last is earlier because of the wrap
		for viewer := range byte(2) {
			withFeed(t, 0, func(f *feed) {
				f.timedPath = "/"
				b := f.newEdge()
				video, audio := f.newPlayer("/tv/video/i.m3u8", viewer), f.newPlayer("/tv/audio/i.m3u8", viewer)
				play(b, 5, video, audio)
				f.failOver(b, lead, video, audio)
				play(b, 150, video, audio)
				f.failOver(b, 10, video, audio) // which is still earlier than the shifted ones
				jumps := video.jumps()
				if len(jumps) != 2 || min(jumps[0], jumps[1]) < 0 || max(jumps[0], jumps[1]) > 2*time.Minute {
					t.Errorf("lead %d: the timestamps jump by %v", lead, jumps)
				}
				if fmt.Sprint(audio.jumps()) != fmt.Sprint(jumps) {
					t.Errorf("lead %d: the video jumps by %v, and the audio by %v", lead, jumps, audio.jumps())
				}

				uri := video.uriOf(len(video.played) - 1)
				req := newRequest(f.t, "GET", path.Dir(video.url)+"/"+uri, nil)
				req.Header.Set("Range", "bytes=5-")
				res, err := b.RoundTrip(req)
				proxytest.Must(t, err)
				defer res.Body.Close()
				if res.StatusCode != http.StatusOK || res.ContentLength != int64(len(video.contents[uri])) {
					t.Errorf("a range gets %s with %d bytes", res.Status, res.ContentLength)
				}
			})
		}
	}
}

func TestSubtitlesThatFailFirstGetTheShiftToo(t *testing.T) {
	withFeed(t, 0, func(f *feed) {
		f.timedPath = "/"
		b, subtitles := f.newEdge(), f.newPlayer("/tv/video/subtitles.m3u8", 0)
		video, audio := f.newPlayer("/tv/video/i.m3u8", 0), f.newPlayer("/tv/audio/i.m3u8", 0)
		play(b, 5, subtitles, video, audio)
		f.failOver(b, -300, subtitles, video, audio)
		if jumps := video.jumps(); len(jumps) != 1 || jumps[0] < 0 {
			t.Errorf("the timestamps jump by %v", jumps)
		}
		if last := subtitles.contents[subtitles.uriOf(len(subtitles.played)-1)]; !strings.Contains(last, "MPEGTS:") {
			t.Errorf("the subtitles are %q", last)
		}
	})
}

func TestTimestampsStayUnlessAShiftHelpsAndIsSafe(t *testing.T) {
	for name, c := range map[string]struct {
		lead                  int
		timedPath, alsoRead   string
		isSingle, isClustered bool
	}{
		"a later packager":       {lead: 15, timedPath: "/"},
		"one rendition":          {lead: -15, timedPath: "/", isSingle: true},
		"an encrypted rendition": {lead: -15, timedPath: "0p/"},
		"a private rendition":    {lead: -15, timedPath: "/", alsoRead: "/tv/audio/private.m3u8"},
		"a cluster's cache":      {lead: -15, timedPath: "/", isClustered: true},
	} {
		withFeed(t, 0, func(f *feed) {
			f.timedPath, f.isClustered = c.timedPath, c.isClustered
			b, players := f.newEdge(), []*feedPlayer{f.newPlayer("/tv/720p/i.m3u8", 0)}
			if !c.isSingle {
				players = append(players, f.newPlayer("/tv/360p/i.m3u8", 0), f.newPlayer("/tv/audio/i.m3u8", 0))
			}
			play(b, 5, players...)
			if c.alsoRead != "" {
				f.get(b, 0, c.alsoRead)
			}
			f.failOver(b, c.lead, players...)
			want := time.Duration(c.lead) * feedSegment
			if jumps := players[0].jumps(); len(jumps) != 1 || (jumps[0]-want).Abs() > feedSegment {
				t.Errorf("%s: the timestamps jump by %v, want %v", name, jumps, want)
			}
		})
	}
}
