package credentials

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A hookFormat is a protocol of auth hooks.
type hookFormat int

const (
	formatMediaMTX     hookFormat = iota
	formatForward                 // nginx's auth_request, and the forward auth of Traefik and Caddy
	formatNginxRTMP               // on_play and on_publish
	formatNginxRTMPGet            // the same with notify_method get
	formatSRS                     // http_hooks
)

var hookFormats = map[string]hookFormat{
	"": formatMediaMTX, "mediamtx": formatMediaMTX, "forward": formatForward, "nginx-rtmp": formatNginxRTMP,
	"nginx-rtmp-get": formatNginxRTMPGet, "srs": formatSRS,
}

func hookFormatOf(o *Options) (hookFormat, error) {
	format, ok := hookFormats[o.HookFormat]
	switch {
	case !ok:
		return 0, fmt.Errorf("-admission.hook-format %q: must be mediamtx, forward, nginx-rtmp, nginx-rtmp-get or srs",
			o.HookFormat)
	case format != formatMediaMTX && o.Hook+o.PublishHook == "":
		return 0, fmt.Errorf("-admission.hook-format %s needs -admission.hook or -admission.publish-hook", o.HookFormat)
	}
	return format, nil
}

// encode returns the body of a POST. For MediaMTX, the password stands in for a missing token, because some players
// can only pass a token that way.
func (r hookRequest) encode(format hookFormat) (contentType string, body []byte) {
	if format == formatNginxRTMP {
		return "application/x-www-form-urlencoded", []byte(r.nginxForm(nil))
	}
	r.Token = cmp.Or(r.Token, r.Password)
	var fields any = r
	if format == formatSRS {
		fields = r.srsFields()
	}
	body, _ = json.Marshal(fields) // strings cannot fail
	return "application/json", body
}

// queryWithCredentials returns the query with the token of a cookie or header, and with the password in the form of an
// RTMP URL. Services for nginx-rtmp and SRS get credentials in no other way.
func (r *hookRequest) queryWithCredentials(tokenParams []string) string {
	query := r.Query
	if _, n := TokenFromQuery(query, tokenParams, false); n == 0 && r.Token != "" {
		query += "&" + tokenParams[0] + "=" + url.QueryEscape(r.Token)
	}
	if _, n := TokenFromQuery(query, []string{"user", "pass"}, false); n == 0 && r.User+r.Password != "" {
		query += "&user=" + url.QueryEscape(r.User) + "&pass=" + url.QueryEscape(r.Password)
	}
	return strings.TrimPrefix(query, "&")
}

// call returns the action as nginx-rtmp names it.
func (r *hookRequest) call() string {
	if r.Action == publishAction {
		return publishAction
	}
	return "play"
}

// nginxFields are the fields that nginx-rtmp sets in on_play or on_publish.
var nginxFields = []string{
	"app", "flashver", "swfurl", "tcurl", "pageurl", "addr", "clientid", "call", "name", "type", "start", "duration",
	"reset",
}

// fieldName matches what PHP, Rack and Express keep of a name such as " name[]" or "[name]".
var fieldName = regexp.MustCompile(`[\pL\pN_-]+`)

// nginxForm returns nginx-rtmp's form, followed by the client's query. nginx-rtmp appends that as it is, so that a
// client can repeat name or addr, of which most services read the last. Here such parameters are dropped, and the
// others are encoded anew, since some parsers also split at a semicolon. fixed has the parameters of the hook's URL,
// which the client cannot repeat either.
func (r *hookRequest) nginxForm(fixed url.Values) string {
	app, name, hasApp := strings.Cut(r.Path, "/")
	if !hasApp {
		app, name = "", app
	}
	escape := url.QueryEscape
	form := fmt.Sprintf("app=%s&flashver=%s&swfurl=&tcurl=%s&pageurl=&addr=%s&clientid=%d&call=%s&name=%s",
		escape(app), escape(r.UserAgent), escape(r.tcURL(app)), escape(r.IP), crc32.ChecksumIEEE([]byte(r.ID))>>1,
		r.call(), escape(name))
	pairs := []string{form, "start=0&duration=0&reset=0"}
	if r.Action == publishAction {
		pairs[1] = "type=live"
	}
	reserved := slices.AppendSeq(slices.Clip(nginxFields), maps.Keys(fixed))
	for pair := range strings.SplitSeq(r.Query, "&") {
		key, value, _ := strings.Cut(pair, "=")
		field := fieldName.FindString(unescape(key))
		isReserved := slices.ContainsFunc(reserved, func(f string) bool { return strings.EqualFold(f, field) })
		if key != "" && !isReserved {
			pairs = append(pairs, escape(unescape(key))+"="+escape(unescape(value)))
		}
	}
	return strings.Join(pairs, "&")
}

func (r *hookRequest) tcURL(app string) string {
	return (&url.URL{Scheme: "rtmp", Host: r.host, Path: "/" + app}).String()
}

// srsFields returns the fields of SRS's on_play or on_publish. The vhost is constant, because the host that a client
// names does not select the stream here.
func (r *hookRequest) srsFields() map[string]string {
	app, stream := path.Split(r.Path)
	app = strings.TrimSuffix(app, "/")
	fields := map[string]string{
		"action": "on_" + r.call(), "client_id": r.ID, "ip": r.IP, "vhost": "__defaultVhost__", "app": app,
		"stream": stream, "param": "", "tcUrl": r.tcURL(app), "server_id": "weir", "stream_url": "/" + r.Path,
		"stream_id": r.Path,
	}
	if r.Query != "" {
		fields["param"] = "?" + r.Query
	}
	if r.Action != publishAction {
		fields["pageUrl"] = ""
	}
	return fields
}

// srsCode returns the code in the body of a response for SRS: an integer, alone or in a JSON object.
func srsCode(body []byte) (code int64, ok bool) {
	var object map[string]json.RawMessage
	if json.Unmarshal(body, &object) == nil {
		body = object["code"]
	}
	code, err := strconv.ParseInt(string(bytes.TrimSpace(body)), 10, 64)
	return code, err == nil
}

func isSRSApproval(status int, body []byte) bool {
	code, ok := srsCode(body)
	return (status == http.StatusOK || status == http.StatusCreated) && ok && code == 0
}

func isSRSDenial(body []byte) bool {
	code, ok := srsCode(body)
	return ok && code != 0
}

// foreignRefusalIn describes the refusal in a 2xx response of a service that was written for SRS or Icecast, or returns
// "" if there is none. Many other services approve with a body such as {"code": 200}.
func foreignRefusalIn(h http.Header, body []byte) string {
	user := h.Get("Icecast-Auth-User")
	if user == "0" || (user == "" && h["Icecast-Auth-Message"] != nil) {
		return "Icecast's refusal"
	}
	var result struct{ Code json.Number }
	if json.Unmarshal(body, &result) != nil {
		result.Code = json.Number(bytes.TrimSpace(body))
	}
	code, err := result.Code.Int64()
	if err != nil || code == 0 || code/100 == 2 {
		return ""
	}
	return fmt.Sprintf("the error code %d", code)
}
