package playlist

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestReadMPD(t *testing.T) {
	f := func(text string, want DASH) {
		t.Helper()
		got, err := ReadMPD([]byte(text))
		if got != nil {
			got.Sum, got.Tracks = 0, nil // see TestSumOfMPD and TestTracks
		}
		if err != nil || !reflect.DeepEqual(*got, want) {
			t.Errorf("%s\n%+v, %v\nwant %+v", text, got, err, want)
		}
	}
	s := time.Second
	f(`<MPD type="dynamic" minimumUpdatePeriod="P0Y0M0DT0H0M2.5S" maxSegmentDuration="PT4S"><Period/></MPD>`,
		DASH{Live: true, Update: 2500 * time.Millisecond, Segment: 4 * s})
	f(`<MPD type="dynamic" minimumUpdatePeriod="P9000D"/>`, DASH{Live: true, Update: MaxDuration})
	f(`<?xml version="1.0" encoding="ISO-8859-1"?>`+
		`<d:MPD xmlns:d="urn:mpeg:dash:schema:mpd:2011" maxSegmentDuration="PT4S">
		<d:ProgramInformation><d:Title>a > b &nbsp;</d:Title></d:ProgramInformation></d:MPD>`, DASH{Segment: 4 * s})
	f(`<MPD><Period><AdaptationSet><SegmentTemplate timescale="0" duration="6"/></AdaptationSet></Period></MPD>`,
		DASH{Segment: 6 * s})
	f(`<MPD><Period><SegmentTemplate timescale="10"/><AdaptationSet><Representation><SegmentTemplate><SegmentTimeline>
		<S d="x"/><S t="0" d="40" r="3"/><S d="25"/></SegmentTimeline></SegmentTemplate></Representation>
		</AdaptationSet></Period></MPD>`, DASH{Segment: 4 * s, End: 18500 * time.Millisecond})

	// Bandwidth sums the best Representation per content type, and takes the highest Period. Folders lists the segment
	// directories.
	f(`<MPD><BaseURL> dash/ </BaseURL><BaseURL>http://elsewhere/</BaseURL><Period>
		<AdaptationSet contentType="video"><SegmentTemplate media="v/$RepresentationID$/$Number$.m4s"/>
			<Representation id="lo" bandwidth="100"/><Representation id="hi" bandwidth="900"/></AdaptationSet>
		<AdaptationSet mimeType="audio/mp4"><Representation bandwidth="50"><BaseURL>a/all.mp4</BaseURL>
		</Representation></AdaptationSet></Period>
		<Period><AdaptationSet><Representation bandwidth="300"><SegmentList><SegmentURL media="/l/1.m4s"/>
		<SegmentURL media="/l/2.m4s"/></SegmentList></Representation></AdaptationSet></Period></MPD>`,
		DASH{Bandwidth: 950, Folders: []string{"dash/v/lo/", "dash/v/hi/", "dash/a/", "/l/"}})
	f(`<MPD><Period><AdaptationSet><SegmentTemplate media="$Time$/x"/>`+
		`<Representation bandwidth="9223372036854775807"/></AdaptationSet></Period></MPD>`, DASH{})

	// A truncated MPD yields the part before the error.
	f(`<MPD type="dynamic"><Period><AdaptationSet><Representation bandwidth="5"/></Adap`,
		DASH{Live: true, Bandwidth: 5})
}

// Sum changes with the media, but not with tokens or publishTime.
func TestSumOfMPD(t *testing.T) {
	read := func(written, token, length string) *DASH {
		d, err := ReadMPD([]byte(`<MPD availabilityStartTime="2026-01-02T03:04:05Z" publishTime="` + written +
			`" mediaPresentationDuration="` + length +
			`"><Period start="PT0S"/><Period id="2"><AdaptationSet><SegmentTemplate media="$Number$.m4s?token=` +
			token + `" initialization="i/1.mp4"/><Representation/></AdaptationSet></Period></MPD>`))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	d := read("1", "a", "PT9S")
	if d.Sum != read("2", "b", "PT9S").Sum || d.Sum == read("1", "a", "PT8S").Sum {
		t.Errorf("sums %x, %x, %x", d.Sum, read("2", "b", "PT9S").Sum, read("1", "a", "PT8S").Sum)
	}
	if d.Born != time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC) || d.Period != "2" || !d.Beside ||
		!reflect.DeepEqual(d.Folders, []string{"i/"}) {
		t.Errorf("%+v", d)
	}
}

func TestNotMPD(t *testing.T) {
	for _, text := range []string{
		"", "<MPD", "#EXTM3U\n#EXT-X-TARGETDURATION:4\n", "<html><MPD></MPD></html>", "</MPD>", "MPD",
	} {
		if d, err := ReadMPD([]byte(text)); err == nil {
			t.Errorf("ReadMPD(%q) = %+v, want none", text, d)
		}
	}
}

func FuzzReadMPD(f *testing.F) {
	f.Add([]byte(`<MPD><Period/><BaseURL>/a/$</BaseURL><Representation bandwidth='9223372036854775807'>` +
		`<SegmentTemplate media='$RepresentationID$/x' duration="3"/>`))
	f.Fuzz(func(t *testing.T, text []byte) {
		d, err := ReadMPD(text)
		if err != nil {
			return
		}
		if d.Segment < 0 || d.Segment > MaxDuration || d.Update < 0 || d.Update > MaxDuration || d.Bandwidth < 0 ||
			d.Bandwidth > MaxRate || len(d.Folders) > maxFolders {
			t.Errorf("%+v", d)
		}
	})
}

// Oversized IDs, repeated template variables, fragmented BaseURLs and non-ASCII text stay within the bounds.
func TestHostileMPD(t *testing.T) {
	long := strings.Repeat("x", 1<<20)
	d, err := ReadMPD([]byte(`<MPD><BaseURL>` + strings.Repeat("a<!---->", 100_000) +
		`</BaseURL><Title>café</Title><Period><AdaptationSet><SegmentTemplate media="` +
		strings.Repeat("$RepresentationID$/", 200) + `1"/><Representation id="` + long +
		`" bandwidth="7"/><Representation id="` + long[:4000] + `"/></AdaptationSet></Period></MPD>`))
	if err != nil || d.Bandwidth != 7 {
		t.Fatalf("%+v, %v", d, err)
	}
	for _, f := range d.Folders {
		if len(f) > maxURI {
			t.Errorf("a directory of %d bytes", len(f))
		}
	}
}

func TestRangesOfMPD(t *testing.T) {
	d, err := ReadMPD([]byte(`<MPD><BaseURL>v/</BaseURL><Representation><BaseURL>a.mp4</BaseURL><SegmentList>` +
		`<Initialization range="0-9"/><SegmentURL mediaRange="10-29" indexRange="10-13"/>` +
		`<SegmentURL media="b.mp4" mediaRange="0-0"/><SegmentURL media="c.mp4"/><SegmentURL mediaRange="9-3"/>` +
		`<SegmentURL mediaRange="5-"/><SegmentURL mediaRange="1-9223372036854775807"/>`))
	want := []Range{{"v/a.mp4", 0, 10}, {"v/a.mp4", 10, 4}, {"v/a.mp4", 10, 20}, {"v/b.mp4", 0, 1}}
	if err != nil || !reflect.DeepEqual(d.Ranges, want) {
		t.Errorf("got %+v, %v; want %v", d, err, want)
	}
}
