package playlist

import (
	"encoding/xml"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// entries are tags without their ">". Only some are plain.
var entries = []string{
	`<S t="0" d="20"/`, `<S d="30"  r="2" /`, `<S d="5"r="1"/`, `<S /`, `<S/`, `<S d='7'/`, `<S d = "8"/`, `<S d=9 /`,
	`<S d="4"></S`, `<x:S d="3"/`, `<S x:d="6"/`, "<S\td=\"1\"\n/", `<S d="1" d="2"/`, `<S d="&#49;"/`, `<Set d="9"/`,
	`<SegmentURL media="a/1.m4s?b=c" mediaRange="0-9"/`, `<SegmentURL media="2.m4s?a&amp;b"/`, `<SegmentURL media="é"/`,
	`<SegmentURL media="a>b"/`, "<SegmentURL media=\"a\rb\"/", `<SegmentURL media=""/`, `<S d="1/`, `<S d="<"/`,
}

// A comment before each entry leaves it to package xml.
func TestEntriesAreReadAsByPackageXML(t *testing.T) {
	read := func(separator string, tags ...string) *DASH {
		text := `<MPD><Period><AdaptationSet><Representation><SegmentTemplate media="$Time$"><SegmentTimeline><S d="1"/>`
		for _, tag := range tags {
			text += separator + tag + ">"
		}
		d, err := ReadMPD([]byte(text + `</SegmentTimeline></SegmentTemplate></Representation></AdaptationSet></Period>`))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	for _, first := range entries[:len(entries)-2] { // the last two are malformed, and could contain the comment
		for _, second := range entries {
			got, want := read("\r\n\t", first, second), read("<!---->", first, second)
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s>%s>\n got %+v\nwant %+v", first, second, got, want)
			}
		}
	}
}

func FuzzSplitPlainEntry(f *testing.F) {
	for _, tag := range entries {
		f.Add(tag[len("<"):])
	}
	f.Fuzz(func(t *testing.T, tag string) {
		tag, _, _ = strings.Cut("<"+tag, ">")
		var got xml.StartElement
		if !splitPlainEntry(&got, tag) {
			return
		}
		x := xml.NewDecoder(strings.NewReader(tag + ">"))
		x.Strict = false
		start, _ := x.RawToken()
		end, _ := x.RawToken()
		if want, _ := start.(xml.StartElement); got.Name != want.Name || !slices.Equal(got.Attr, want.Attr) {
			t.Errorf("%s> is %v, want %v", tag, got, start)
		}
		if end != got.End() {
			t.Errorf("%s> ends with %v", tag, end)
		}
	})
}
