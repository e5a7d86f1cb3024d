package searchtest

import (
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strconv"
	"strings"
)

// This file has the names of the stream's files. Origins, viewers and assertions know them only from here.

// A fileKind is the role of a file in the stream.
type fileKind int

const (
	otherFile   fileKind = iota // not of the stream
	indexFile                   // the multivariant playlist
	variantFile                 // the media playlist
	segmentFile
	keyFile
)

const (
	streamFolder = "/live/"
	indexPath    = streamFolder + "index.m3u8"
)

// variantURI is relative to the multivariant playlist. session is empty unless it is part of the names.
func variantURI(session string) string { return session + "v.m3u8" }

// segmentURI is relative to the media playlist, as is keyURI.
func segmentURI(session string, n int) string { return fmt.Sprint(session, n, ".ts") }

func keyURI(session string) string { return session + "a.key" }

func kindOf(u *url.URL) fileKind {
	switch extension := path.Ext(u.Path); {
	case !strings.HasPrefix(u.Path, streamFolder):
		return otherFile
	case u.Path == indexPath:
		return indexFile
	case extension == ".m3u8":
		return variantFile
	case extension == ".ts":
		return segmentFile
	}
	return keyFile
}

var segmentNumber = regexp.MustCompile(`\d+\.ts$`)

// numberOf returns the number in the name of a segment.
func numberOf(u *url.URL) int {
	n, _ := strconv.Atoi(strings.TrimSuffix(segmentNumber.FindString(u.Path), ".ts"))
	return n
}

// withNumber returns the URL of another segment, with the same session and query.
func withNumber(segment *url.URL, n int) *url.URL {
	u := *segment
	u.Path = segmentNumber.ReplaceAllString(u.Path, segmentURI("", n))
	return &u
}

func resolve(base *url.URL, uri string) *url.URL {
	name, query, _ := strings.Cut(uri, "?")
	return base.ResolveReference(&url.URL{Path: name, RawQuery: query})
}
