package udp

import "testing"

func TestParseUDPXYPath(t *testing.T) {
	f := func(path, want string) {
		t.Helper()
		if got, _, ok := ParseUDPXYPath(path); got != want || ok != (want != "") {
			t.Errorf("GroupPath(%q) = %q, %v, want %q", path, got, ok, want)
		}
	}
	const canonical = "/udp/239.1.1.1:5004"
	for _, same := range []string{
		canonical, canonical + "/", "/rtp/239.1.1.1:5004", "/udp/@239.1.1.1:5004", "/udp/239.1.1.1^5004",
		"/udp/239.1.1.1-5004", "/rtp/239.1.1.1~5004", "/udp/239.1.1.1+5004",
	} {
		f(same, canonical)
	}
	f("/udp/10.0.0.5@232.1.1.1:5004", "/udp/10.0.0.5@232.1.1.1:5004")
	f("/udp/[ff15::1]:5004", "/udp/[ff15::1]:5004")
	for _, bad := range []string{"/udp/10.0.0.1:5004", "/udp/0.0.0.0:5004", "/udp/255.255.255.255:5004",
		"/udp/127.0.0.1:5004", "/udp/tv.example:5004", "/udp/239.1.1.1", "/udp/239.1.1.1:53",
		"/udp/239.1.1.1:0", "/udp/239.1.1.1:70000", "/udp/239.1.1.1:5004-5010", "/udp/239.1.1.1:5004/x",
		"/udp/239.1.1.1:5004@eth1", "/udp/[ff15::1%eth0]:5004",
		"/udp/::ffff:239.1.1.1:5004", "/udp/[::ffff:239.1.1.1]:5004", "/udp/239.1.1.1@10.0.0.1:5004",
		"/udp/a@b@239.1.1.1:5004", "/tcp/239.1.1.1:5004", "/udp/", ""} {
		f(bad, "")
	}
}
