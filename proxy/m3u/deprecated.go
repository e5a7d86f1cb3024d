package m3u

import "weir/proxy/source"

// Header is the first line of a list without a guide.
//
// Deprecated: Use [AppendHeader].
const Header = "#EXTM3U\n"

// AppendEntry appends a channel without a number to a list.
//
// Deprecated: Use [Entry.Append].
func AppendEntry(b []byte, m source.Metadata, address string) []byte {
	return Entry{Metadata: m, URL: address}.Append(b)
}
