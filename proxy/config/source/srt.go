package source

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// DefaultSRTLatency is the default of libsrt.
const DefaultSRTLatency = 120 * time.Millisecond

// An SRT is a parsed srt:// URL of a source or a push. Its parameters have the names that ffmpeg uses.
type SRT struct {
	Addr       string // host:port
	Listens    bool   // the peer calls
	StreamID   string
	Passphrase string
	KeySize    int // of AES, in bytes; 0 for the default
	Latency    time.Duration
	// IsImmediate makes a source deliver packets as soon as they are in order, and not after the latency.
	IsImmediate bool
}

// ParseSRT parses srt://HOST:PORT?NAME=VALUE&…. Its errors quote nothing of the URL.
func ParseSRT(u *url.URL) (SRT, error) {
	s := SRT{Addr: u.Host, Latency: DefaultSRTLatency}
	if port, err := strconv.ParseUint(u.Port(), 10, 16); err != nil || port == 0 || u.User != nil || len(u.Path) > 1 {
		return s, errors.New("must be srt://HOST:PORT, with any path and credentials in ?streamid=")
	}
	isWildcard := u.Hostname() == "" || net.ParseIP(u.Hostname()).IsUnspecified()
	s.Listens = isWildcard
	for parameter := range strings.SplitSeq(u.RawQuery, "&") {
		name, value, _ := strings.Cut(parameter, "=")
		value, err := url.PathUnescape(value) // a + stays, as in a base64 passphrase
		if err != nil {
			return s, errors.New("write a literal % as %25")
		}
		if err := s.set(name, value); parameter != "" && err != nil {
			return s, err
		}
	}
	switch {
	case isWildcard && !s.Listens:
		return s, errors.New("mode=caller needs a host")
	case s.Listens && !isWildcard && net.ParseIP(u.Hostname()) == nil:
		return s, errors.New("mode=listener needs a local IP address, or none")
	case s.Listens && (s.StreamID != "" || s.KeySize != 0):
		return s, errors.New("streamid and pbkeylen are chosen by the caller, and not by a listener")
	case s.KeySize != 0 && s.Passphrase == "":
		return s, errors.New("pbkeylen needs a passphrase")
	}
	return s, nil
}

func (s *SRT) set(name, value string) (err error) {
	const maxStreamID = 512
	switch name {
	case "mode":
		if s.Listens = value == "listener"; !s.Listens && value != "caller" {
			err = errors.New("must be caller or listener")
		}
	case "streamid":
		if s.StreamID = value; value == "" || len(value) > maxStreamID {
			err = fmt.Errorf("must have 1 to %d bytes; write # as %%23", maxStreamID)
		}
	case "passphrase":
		s.Passphrase, err = value, CheckSRTPassphrase(value)
	case "pbkeylen":
		if s.KeySize, _ = strconv.Atoi(value); s.KeySize != 16 && s.KeySize != 24 && s.KeySize != 32 {
			err = errors.New("must be 16, 24 or 32")
		}
	case "latency":
		if s.Latency, err = time.ParseDuration(value); err != nil {
			return errors.New("latency: needs a unit, as in 400ms; without one, ffmpeg means microseconds")
		}
		err = CheckSRTLatency(s.Latency)
	case "immediate":
		if s.IsImmediate, err = strconv.ParseBool(value); err != nil {
			err = errors.New("must be true or false")
		}
	case "transtype":
		if value != "live" {
			err = errors.New("must be live")
		}
	case "pkt_size": // common in URLs that were written for ffmpeg
	default:
		return errors.New(
			"unknown parameter; use streamid, passphrase, pbkeylen, latency, immediate or mode, and write & as %26")
	}
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// CheckSRTPassphrase returns an error for a passphrase that libsrt does not accept.
func CheckSRTPassphrase(passphrase string) error {
	if len(passphrase) < 10 || len(passphrase) > 80 {
		return errors.New("must have 10 to 80 bytes")
	}
	return nil
}

// CheckSRTLatency returns an error for a latency that is out of range.
func CheckSRTLatency(d time.Duration) error {
	if d < 20*time.Millisecond || d > 10*time.Second {
		return errors.New("must be 20ms to 10s")
	}
	return nil
}
