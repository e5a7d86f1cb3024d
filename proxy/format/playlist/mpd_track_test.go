package playlist

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

func TestTracks(t *testing.T) {
	f := func(periods string, elapsed time.Duration, want string) {
		t.Helper()
		d, err := ReadMPD([]byte(`<MPD mediaPresentationDuration="PT7S">` + periods + `</MPD>`))
		if err != nil {
			t.Fatal(err)
		}
		var uris []string
		for _, track := range d.Tracks {
			uris = append(append(uris, track.Init), track.Segments...)
			for n, ok := track.Following(-1, elapsed); ok; n, ok = track.Following(n, elapsed) {
				uris = append(uris, track.Expand(strconv.FormatInt(n, 10)))
			}
		}
		if got := strings.Join(strings.Fields(strings.Join(uris, " ")), " "); got != want {
			t.Errorf("%s\ngot  %s\nwant %s", periods, got, want)
		}
	}
	period := func(attributes, outer, inner string) string {
		return `<Period ` + attributes + `><AdaptationSet>` + outer + `<Representation id="v">` + inner +
			`</Representation></AdaptationSet></Period>`
	}
	timeline := func(media, entries string) string {
		return period("", `<SegmentTemplate timescale="10" startNumber="5" media="`+media+`"/>`,
			`<SegmentTemplate><SegmentTimeline>`+entries+`</SegmentTimeline></SegmentTemplate>`)
	}
	const numbers = `<SegmentTemplate duration="2" initialization="$RepresentationID$.mp4" media="$Number%02d$"/>`
	f(period("", numbers, ""), 0, "v.mp4 01 02 03 04")
	f(period(`duration="PT4.001S"`, numbers, ""), 0, "v.mp4 01 02")
	f(period("", numbers, "")+period(`start="PT6S"`, "", numbers), 0, "v.mp4 01 02 03 v.mp4 01")
	f(period("", numbers, ""), 7*time.Second, "v.mp4 01 02")
	f(period("", numbers, ""), -time.Second, "v.mp4")
	f(timeline("$Time$", `<S t="3" d="20" r="1"/><S d="5"/><S t="60" d="9"/>`), 0, "3 23 43 60")
	f(timeline("$Number$", `<S t="3" d="20" r="1"/><S d="0"/><S d="5"/>`), 0, "5 6 7")
	f(timeline("$Time$", `<S d="10" r="-1"/><S t="30" d="20" r="-1"/>`), 0, "0 10 20 30 50")
	f(period("", "", `<BaseURL>all.mp4</BaseURL><SegmentBase><Initialization range="0-9"/></SegmentBase>`), 0, "all.mp4")
	f(period("", "", `<SegmentList><Initialization sourceURL="i"/><SegmentURL media="a"/><SegmentURL media="b"/>`+
		`</SegmentList>`), 0, "i a b")
}

func TestTracksAreBounded(t *testing.T) {
	d, _ := ReadMPD([]byte(`<MPD><Period><AdaptationSet><SegmentTemplate media="$Number$` + strings.Repeat("a", 4000) +
		`"/>` + strings.Repeat("<Representation/>", 5000)))
	size := 0
	for _, track := range d.Tracks {
		size += track.Size()
	}
	if size == 0 || size > maxTrackBytes {
		t.Errorf("the tracks have %d bytes", size)
	}
}
