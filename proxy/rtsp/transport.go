package rtsp

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
)

// maxOffers bounds how many transports a viewer may offer.
const maxOffers = 16

// errOffer is a transport that is for us and cannot be read.
var errOffer = errors.New("transport not understood")

// None stands for ports or channels that nobody has named.
var NoPair = [2]int{-1, -1}

// A Transport is one offer or answer of a Transport field (RFC 2326 §12.39).
type Transport struct {
	Profile     string // "RTP/AVP", "RTP/SAVPF" … as written, without the lower part
	Lower       string // "/UDP", "/TCP" as written, or ""
	TCP         bool
	Multicast   bool
	Publishes   bool            // its mode is not PLAY
	Garbled     bool            // ports or channels make no sense
	Ports       [2]int          // the viewer's, for RTP and RTCP
	Channels    [2]int          // interleaved ones, likewise
	Destination string          // "" if none is named
	Group       *MulticastGroup // of a multicast that has been taken
	Kept        []string        // parameters that a relay passes on as they came: mode, ssrc, unknown ones
}

// between are parameters that are true between two neighbours only. The last
// two are RFC 7826's.
var hopByHopParams = []string{"unicast", "multicast", "destination", "source", "interleaved", "client_port",
	"server_port", "port", "ttl", "layers", "dest_addr", "src_addr"}

// ParseTransports returns the transports of a field in order of preference. What is none is left
// out.
func ParseTransports(header string) (all []Transport) {
	for text := range SplitQuoted(header, ',') {
		all = append(all, Transport{Ports: NoPair, Channels: NoPair})
		if last := len(all) - 1; !all[last].parse(text) {
			all = all[:last]
		}
	}
	return all
}

// parse reads one offer into t; false for what is none.
func (t *Transport) parse(text string) bool {
	spec, parameters, _ := strings.Cut(text, ";") // nothing is quoted in what spec takes
	if !t.parseSpec(strings.Trim(spec, " \t")) {
		return false
	}
	ports, channels := true, true
	for p := range SplitQuoted(parameters, ';') {
		name, v, _ := strings.Cut(p, "=")
		name, v = strings.ToLower(strings.TrimSpace(name)), strings.Trim(v, " \t\"")
		switch name {
		case "multicast":
			t.Multicast = true
		case "destination":
			t.Destination = v
		case "mode":
			t.Publishes = !strings.Contains(strings.ToUpper(v), "PLAY")
		case "client_port":
			t.Ports, ports = parsePair(v, 1, 65535)
		case "interleaved":
			t.Channels, channels = parsePair(v, 0, 255)
			channels = channels && t.Channels[0] != t.Channels[1]
		}
		if p != "" && !slices.Contains(hopByHopParams, name) && isUnambiguous(p) {
			t.Kept = append(t.Kept, p)
		}
	}
	// Some servers fill in ports of 0 where there are channels: what does not
	// matter there may be wrong.
	t.Garbled = t.TCP && !channels || !t.TCP && !ports
	return true
}

// plain reports whether every reader sees one parameter where we do, whatever he
// makes of quotes.
func isUnambiguous(p string) bool {
	return !strings.ContainsAny(p, ";,") && strings.Count(p, `"`)%2 == 0
}

// spec reads "RTP/AVP/TCP".
func (t *Transport) parseSpec(s string) bool {
	p := strings.Split(s, "/")
	if len(p) < 2 || len(p) > 3 || slices.Contains(p, "") || strings.ContainsAny(s, " \t\"=") {
		return false
	}
	t.Profile = p[0] + "/" + p[1]
	t.Lower = s[len(t.Profile):]
	t.TCP = strings.EqualFold(t.Lower, "/TCP")
	return t.TCP || t.Lower == "" || strings.EqualFold(t.Lower, "/UDP")
}

// pair reads "4-5"; "4" stands for the same.
func parsePair(s string, least, most int) ([2]int, bool) {
	first, second, two := strings.Cut(s, "-")
	a, err := strconv.ParseUint(strings.TrimSpace(first), 10, 16)
	b := a + 1
	if two && err == nil {
		b, err = strconv.ParseUint(strings.TrimSpace(second), 10, 16)
	}
	if err != nil || int(min(a, b)) < least || int(max(a, b)) > most {
		return NoPair, false
	}
	return [2]int{int(a), int(b)}, true
}

// SplitQuoted yields what is between separators, trimmed. Quoted strings may
// hold separators; one that does not end holds all that follows.
func SplitQuoted(s string, sep byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		start, quoted := 0, false
		for i := 0; i < len(s); i++ {
			switch {
			case quoted && s[i] == '\\':
				i++
			case s[i] == '"':
				quoted = !quoted
			case s[i] == sep && !quoted:
				if !yield(strings.Trim(s[start:i], " \t")) {
					return
				}
				start = i + 1
			}
		}
		yield(strings.Trim(s[start:], " \t"))
	}
}

// String is a transport that has been taken, as a field: a form that every player reads.
func (t Transport) String() string {
	if t.Group != nil {
		return fmt.Sprintf("RTP/AVP;multicast;destination=%s;source=%s;port=%d-%d;ttl=%d", t.Group.Addr, t.Group.Source, t.Ports[0], t.Ports[1], t.Group.TTL)
	}
	if t.TCP {
		return fmt.Sprintf("RTP/AVP/TCP;unicast;interleaved=%d-%d", t.Channels[0], t.Channels[1])
	}
	return fmt.Sprintf("RTP/AVP;unicast;client_port=%d-%d", t.Ports[0], t.Ports[1])
}

// A choice is what offers can be taken.
type transportPolicy struct {
	udp, tcp, multicast bool
	used                []int // the first interleaved channels of the session's other tracks
}

// take returns the first offer of a field that can be had. The refusal says whether there is none, or
// only such as make no sense.
func (c transportPolicy) choose(header string) (*Transport, error) {
	n := 0
	for text := range SplitQuoted(header, ',') {
		if text != "" {
			n++
		}
	}
	if n == 0 || n > maxOffers {
		return nil, &proxy.Refusal{Reason: proxy.BadRequest, Err: errOffer}
	}
	refusal := &proxy.Refusal{Reason: proxy.BadTransport}
	all := ParseTransports(header)
	for i := range all {
		t := &all[i]
		if t.Publishes || !strings.EqualFold(t.Profile, "RTP/AVP") || !c.allows(t) {
			continue
		}
		if c.assignNumbers(t) {
			return t, nil
		}
		refusal = &proxy.Refusal{Reason: proxy.BadRequest, Err: errOffer}
	}
	return nil, refusal
}

// has reports whether there is such a transport.
func (c transportPolicy) allows(t *Transport) bool {
	switch {
	case t.Multicast:
		return c.multicast && !t.TCP
	case t.TCP:
		return c.tcp
	}
	return c.udp
}

// settle checks the numbers of an offer, and chooses them where the viewer has not.
func (c transportPolicy) assignNumbers(t *Transport) bool {
	switch {
	case t.Multicast: // the stream has its group and ports, whatever the viewer names
		return true
	case t.Garbled:
		return false
	case !t.TCP:
		return min(t.Ports[0], t.Ports[1]) >= 1024 && t.Ports[0] != t.Ports[1]
	case t.Channels == NoPair:
		first := 0
		for c.isChannelUsed(first) {
			first += 2
		}
		t.Channels = [2]int{first, first + 1}
	}
	return t.Channels[1] == t.Channels[0]+1 && t.Channels[1] <= 255 && !c.isChannelUsed(t.Channels[0])
}

// taken reports whether a channel or the next one is another track's.
func (c transportPolicy) isChannelUsed(ch int) bool {
	return slices.ContainsFunc(c.used, func(used int) bool { return used-ch <= 1 && ch-used <= 1 })
}
