package searchtest

import (
	"cmp"
	"math/rand/v2"
	"net/url"
	"path"
	"strconv"
	"strings"
	"time"
)

// This file has the names of the stream's files. Origins, viewers and assertions know them only from here.

// A fileKind is the role of a file in the stream.
type fileKind int

const (
	otherFile   fileKind = iota // not of the stream
	indexFile                   // the multivariant playlist
	variantFile                 // a media playlist, or the MPD
	segmentFile
	keyFile
)

const (
	streamFolder = "/live/"
	neighborPath = streamFolder + "sport.m3u8" // another channel, in the flat layouts
)

// A layout names the files of a stream. A URI is relative to the manifest that lists it, and has {s} for a session that
// is part of the names, {r} for the rendition, {n} for the segment's number and {t} for its time.
type layout struct {
	Entry            string // the manifest that players are given, below streamFolder
	Variant, Segment string // Variant is empty if Entry lists the segments
	Title            string // the stream's name for operators
}

var (
	plainLayout  = layout{"index.m3u8", "{s}v.m3u8", "{s}{n}.ts", "/live"}
	nestedLayout = layout{"index.m3u8", "{r}/{s}v.m3u8", "{s}{n}.ts", "/live"}
	flatLadder   = layout{"abr.m3u8", "{s}abr_{r}.m3u8", "{s}abr_{r}-{n}.ts", "/live/abr"}
	datedLayout  = layout{"index.m3u8", "{s}{r}.m3u8", "{r}/2000/01/01/{t}/{s}{n}.ts", "/live"}
	aboveLayout  = layout{"a/index.m3u8", "{s}{r}.m3u8", "../media/{s}{r}-{n}.ts", "/live/a"}
	flatLayout   = layout{"news.m3u8", "", "news-{n}.ts", "/live/news"}
	flatDASH     = layout{"news.mpd", "", "{r}-{n}.m4s", "/live"}
	nestedDASH   = layout{"news.mpd", "", "{r}/{n}.m4s", "/live"}
)

func (p *policy) drawLayout(r *rand.Rand) {
	all := []layout{plainLayout, nestedLayout, flatLadder, datedLayout, aboveLayout}
	if p.Sessions == noSessions { // only a multivariant playlist starts one
		all = append(all, flatLayout, flatDASH, nestedDASH)
	}
	p.layout = pick(r, all...)
	if p.isDASH() {
		p.HasBreaks, p.IsEncrypted = false, false
	}
}

func (l layout) entryPath() string { return streamFolder + l.Entry }

func (l layout) isDASH() bool { return path.Ext(l.Entry) == ".mpd" }

func (l layout) hasNeighbor() bool { return l.Title != path.Dir(l.entryPath()) }

func (l layout) renditions() []string {
	if strings.Contains(l.Variant+l.Segment, "{r}") {
		return []string{"low", "high"}
	}
	return []string{"low"}
}

func (l layout) variantURI(session, rendition string) string {
	return expand(cmp.Or(l.Variant, l.Entry), session, rendition, 0)
}

func expand(uri, session, rendition string, n int) string {
	const perFolder = int(time.Minute / segmentDuration) // as in Flussonic
	uri = strings.Replace(uri, "{s}", session, 1)
	uri = strings.Replace(uri, "{r}", rendition, 1)
	uri = strings.Replace(uri, "{t}", strconv.Itoa(10+n/perFolder), 1)
	return strings.Replace(uri, "{n}", strconv.Itoa(n), 1)
}

func keyURI(session string) string { return session + "a.key" }

func kindOf(u *url.URL) fileKind {
	switch name, extension := path.Base(u.Path), path.Ext(u.Path); {
	case !strings.HasPrefix(u.Path, streamFolder), strings.HasPrefix(name, "sport"):
		return otherFile
	case name == "index.m3u8", name == "abr.m3u8":
		return indexFile
	case extension == ".m3u8", extension == ".mpd":
		return variantFile
	case extension == ".ts", extension == ".m4s":
		return segmentFile
	}
	return keyFile
}

func renditionOf(u *url.URL) string {
	if strings.Contains(u.Path, "high") {
		return "high"
	}
	return "low"
}

// numberOf returns the number in the name of a segment.
func numberOf(u *url.URL) int {
	name := strings.TrimSuffix(u.Path, path.Ext(u.Path))
	n, _ := strconv.Atoi(name[len(strings.TrimRight(name, "0123456789")):])
	return n
}

// withNumber returns the URL of another segment, with the same session, rendition and query.
func (l layout) withNumber(segment *url.URL, n int) *url.URL {
	session, rendition := sessionID.FindString(segment.Path), renditionOf(segment)
	variant := resolve(&url.URL{Path: l.entryPath()}, l.variantURI(session, rendition))
	return resolve(variant, expand(l.Segment, session, rendition, n)+"?"+segment.RawQuery)
}

func resolve(base *url.URL, uri string) *url.URL {
	name, query, _ := strings.Cut(uri, "?")
	return base.ResolveReference(&url.URL{Path: name, RawQuery: query})
}
