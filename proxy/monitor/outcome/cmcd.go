package outcome

import (
	"net/url"
	"strconv"
	"strings"
)

// The headers of Common Media Client Data (CTA-5004) that a record uses. Players may send the parameter CMCD instead.
const (
	CMCDSessionHeader = "Cmcd-Session"
	CMCDStatusHeader  = "Cmcd-Status"
)

// clientData is what a record has of a request's CMCD.
type clientData struct {
	session   string // sid
	isStarved bool   // bs: the buffer has run empty since the last request
}

func (r *Record) cmcd() (d clientData) {
	d.parse(r.CMCDSession)
	d.parse(r.CMCDStatus)
	_, query, _ := strings.Cut(r.Viewer.Target, "?")
	if !strings.Contains(query, "CMCD=") {
		return d
	}
	for parameter := range strings.SplitSeq(query, "&") {
		if escaped, ok := strings.CutPrefix(parameter, "CMCD="); ok {
			list, _ := url.QueryUnescape(escaped) // empty if it is malformed
			d.parse(list)
		}
	}
	return d
}

// parse reads a list of keys and values. It skips malformed members, because players differ in what they quote.
func (d *clientData) parse(list string) {
	for list != "" {
		var member string
		member, list = cutMember(list)
		switch key, value, _ := strings.Cut(strings.TrimSpace(member), "="); key {
		case "sid":
			d.session = value
			if unquoted, err := strconv.Unquote(value); err == nil {
				d.session = unquoted
			}
		case "bs":
			d.isStarved = value != "false" && value != "?0"
		}
	}
}

// cutMember splits a list at its first comma outside a quoted string.
func cutMember(list string) (member, rest string) {
	isQuoted := false
	for i := 0; i < len(list); i++ {
		switch {
		case list[i] == '\\':
			i++
		case list[i] == '"':
			isQuoted = !isQuoted
		case list[i] == ',' && !isQuoted:
			return list[:i], list[i+1:]
		}
	}
	return list, ""
}
