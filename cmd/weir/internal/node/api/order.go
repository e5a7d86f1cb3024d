package api

import (
	"encoding/binary"
	"net/http"
	"slices"
	"strings"

	"weir/proxy/monitor/stream"
)

// statsOrders are the values of the parameter sort that need a stream's statistics. Each returns a key that compares
// bytewise.
var statsOrders = map[string]func(stream.Stats) string{
	"codecs": func(s stream.Stats) (key string) {
		for _, t := range s.Tracks {
			key += t.Codec + " "
		}
		return key + "\x00"
	},
	"resolution":          func(s stream.Stats) string { return numberKey(video(s).Width * video(s).Height) },
	"frame_rate":          func(s stream.Stats) string { return numberKey(1000 * video(s).FrameRate) },
	"in_bits_per_second":  func(s stream.Stats) string { return numberKey(s.BitrateIn) },
	"out_bits_per_second": func(s stream.Stats) string { return numberKey(s.BitrateOut) },
	"viewers":             func(s stream.Stats) string { return numberKey(s.Viewers) },
	"uptime_s":            func(s stream.Stats) string { return numberKey(s.Uptime) },
	"reconnects":          func(s stream.Stats) string { return numberKey(s.Reconnects) },
	"lag_s":               func(s stream.Stats) string { return numberKey(1000 * s.Lag) },
	"loss_ratio":          func(s stream.Stats) string { return numberKey(1000 * s.LossRatio) },
	"lost_packets":        func(s stream.Stats) string { return numberKey(s.LostPackets) },
}

// stateOrder has the states that need attention first.
var stateOrder = []stream.State{stream.Failed, stream.Connecting, stream.Live, StateVOD, stream.Idle}

func video(s stream.Stats) stream.Track {
	if i := slices.IndexFunc(s.Tracks, func(t stream.Track) bool { return t.Type == "video" }); i >= 0 {
		return s.Tracks[i]
	}
	return stream.Track{}
}

func numberKey[T int | int64 | uint64 | float64](n T) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(max(n, 0))))
}

// sortKey returns the function that gives a stream's key for a value of the parameter sort, or nil.
func (c streamCatalog) sortKey(field string) func(name string) string {
	switch ofStats := statsOrders[field]; {
	case field == "path":
		return func(name string) string { return string(appendNatural(nil, name)) }
	case field == "state":
		return func(name string) string { return string(rune(slices.Index(stateOrder, c.state(name)))) }
	case field == "last_error_at":
		return func(name string) string { return numberKey(c.status(name).LastErrorAt.Unix()) }
	case ofStats != nil:
		idle := ofStats(stream.Stats{})
		return func(name string) string {
			if _, ok := c.running[name]; ok {
				return ofStats(c.stats(name))
			}
			return idle
		}
	}
	return nil
}

// sortedPage returns a page of streams in the order that the parameter sort names. Ties are in natural order.
func (c streamCatalog) sortedPage(r *http.Request, names []string) (ListPage[Stream], error) {
	field, isDescending := strings.CutPrefix(r.URL.Query().Get("sort"), "-")
	keyOf := c.sortKey(field)
	if keyOf == nil {
		return ListPage[Stream]{}, badRequest("cannot sort by %.40q", field)
	}
	keys, key := make([]string, len(names)), []byte(nil)
	for i, natural := range c.naturalKeys(names) {
		if key = append(key[:0], keyOf(nameOfKey(natural))...); isDescending {
			for j := range key {
				key[j] = ^key[j]
			}
		}
		key = append(key, natural...)
		keys[i] = string(key)
	}
	slices.Sort(keys)
	return pageOfKeys(r, keys, func(i int) Stream { return c.describe(r, nameOfKey(keys[i])) })
}

// A naturalSortKeys holds the sorted natural keys of some names, each followed by its name.
type naturalSortKeys struct{ names, keys []string }

// naturalKeys returns the keys of a naturalOrder. It keeps the last one, since dashboards poll the same list.
func (s *Server) naturalKeys(names []string) []string {
	if last := s.natural.Load(); last != nil && slices.Equal(last.names, names) {
		return last.keys
	}
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = string(appendNatural(nil, name)) + name
	}
	slices.Sort(keys)
	s.natural.Store(&naturalSortKeys{names, keys})
	return keys
}

func nameOfKey(key string) string { return key[strings.LastIndexByte(key, 0)+1:] }

// appendNatural appends a key by which "aisle-2" sorts before "aisle-10": each number is preceded by its length. The
// key ends with a zero byte, which no name contains.
func appendNatural(key []byte, name string) []byte {
	for name != "" {
		digits := 0
		for digits < len(name) && '0' <= name[digits] && name[digits] <= '9' {
			digits++
		}
		if digits > 0 {
			key = append(key, '0', byte(min(digits, 255)))
		}
		n := max(digits, 1)
		key, name = append(key, name[:n]...), name[n:]
	}
	return append(key, 0)
}
