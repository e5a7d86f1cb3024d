package credentials

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func TestUsersGrants(t *testing.T) {
	hash := strings.TrimPrefix(bcryptLine(t, "x", "x"), "x:")
	f := func(options string, want Grant) {
		t.Helper()
		l, err := parseUsers([]byte("# of us\r\n\r\nann:"+hash+options+"\r\n"), "Weir", nil, newPasswordHashLimiter(nil))
		if err != nil {
			t.Errorf("%q: %v", options, err)
			return
		}
		if want.Subject, want.Listed = "ann", true; !reflect.DeepEqual(*l.byName["ann"].grant, want) {
			t.Errorf("%q: %+v, want %+v", options, *l.byName["ann"].grant, want)
		}
	}
	f("", Grant{})
	f(" \t ", Grant{})
	f(" class=gold\tmax=2", Grant{class: "gold", Max: 2})
	f("  path=/live  path=/vod/", Grant{scope: PathPrefixes{"/live", "/vod"}})
	f(" # max=2", Grant{})
	f(" max=010 #until May", Grant{Max: 10})
	f(" path=/a#b", Grant{scope: PathPrefixes{"/a#b"}})
	f(" path=/", Grant{scope: PathPrefixes{"/"}})
	f(" path=//a/./b%20c", Grant{scope: PathPrefixes{"/a/b c"}})
}

// Errors in the users file give the line number and a remedy, and never quote the line.
func TestUsersFileErrors(t *testing.T) {
	hash := strings.TrimPrefix(bcryptLine(t, "x", "x"), "x:")
	ha1 := md5Hex("swordfish")
	f := func(line, want string) {
		t.Helper()
		_, err := parseUsers([]byte("# one\n\n"+htdigestLine("eve", "x")+"\n"+line), "Weir", []string{"gold"},
			newPasswordHashLimiter(nil))
		if err == nil || !strings.HasPrefix(err.Error(), "line 4: ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want line 4 and %q", line, err, want)
			return
		}
		for _, secret := range []string{"swordfish", ha1, hash[7:], "rqXexS6ZhobKA", "c2FsdHNhbHQ"} {
			if strings.Contains(err.Error(), secret) {
				t.Errorf("%q: %v", line, err)
			}
		}
	}
	f("swordfish", "expected name:hash")
	f(":"+hash, "expected name:hash")
	f("ann:swordfish", "unknown format: use htpasswd -B (bcrypt), argon2id or htdigest")
	f("ann:", "use htpasswd -B")
	f("ann:sword:fish", "use htpasswd -B")
	f("ann:rqXexS6ZhobKA", "use htpasswd -B")
	f("ann:$apr1$swordfish$swordfish", "MD5: use htpasswd -B")
	f("ann:{SHA}swordfish=", "SHA1: use htpasswd -B")
	f("ann:$6$salt$swordfish", "crypt: use htpasswd -B")
	f("ann:$5$salt$swordfish", "crypt: use htpasswd -B")
	f("ann:$2x"+hash[3:], "unknown format")
	f("ann:$argon2i$v=19$m=64,t=2,p=2$c2FsdHNhbHQ$swordfish", "argon2id")
	f("ann:Lake:"+ha1, `for another realm than "Weir": see -admission.realm`)
	f("ann:A B:"+ha1+" max=2", `for another realm than "Weir"`)
	f("ann:Weir:swordfish", "32 hexadecimal digits after the realm")
	f("ann:Weir:"+ha1[1:], "expected 32 hexadecimal digits")
	f("ann:Weir:"+ha1[:31]+"g", "expected 32 hexadecimal digits")
	f("ann:"+hash[:59], "malformed bcrypt hash")
	f("ann:"+hash+"x", "malformed bcrypt hash")
	f("ann:"+hash[:20]+"!"+hash[21:], "malformed bcrypt hash")
	f("ann:$2y$16"+hash[6:], "cost must be from 4 to 15")
	f("ann:$2y$03"+hash[6:], "cost must be from 4 to 15")
	f("ann:$2y$x4"+hash[6:], "cost must be from 4 to 15")
	f("eve:"+hash, "duplicate user name")
	f("a\x00n:"+hash, "control characters")
	f("a\xffn:"+hash, "not in UTF-8")
	f(strings.Repeat("n", 256)+":"+hash, "more than 255 bytes")
	f("ann:"+hash+" swordfish", "option 1: must be class=, max=, path= or publish=")
	f("ann:"+hash+" max=2 "+hash, "option 2: must be")
	f("ann:"+hash+" Path=/a", "must be class=")
	f("ann:"+hash+" max=0", "a positive number")
	f("ann:"+hash+" max=two", "a positive number")
	f("ann:"+hash+" max=2 max=3", "max= must appear once")
	f("ann:"+hash+" class=", "have a name")
	f("ann:"+hash+" class=gold class=gold", "class= must appear once")
	f("ann:"+hash+" class=glod", "not in -admission.class")
	for _, path := range []string{"", "live", "/a/../b", "/%2e%2e", "/a%2fb", `/a\b`, "/%00", "/%zz", "/\xc0\xae"} {
		f("ann:"+hash+" path="+path, "expected a path like /live")
	}
	argon := func(of, want string) { t.Helper(); f("ann:$argon2id$"+of, want) }
	argon("m=64,t=2,p=2$c2FsdHNhbHQ$c3dvcmRmaXNoc3dvcmRmaXNo", "malformed argon2id hash")
	argon("v=16$m=64,t=2,p=2$c2FsdHNhbHQ$c3dvcmRmaXNoc3dvcmRmaXNo", "malformed argon2id hash")
	argon("v=19$m=64,t=2$c2FsdHNhbHQ$c3dvcmRmaXNoc3dvcmRmaXNo", "must be m, t and p")
	for _, p := range []string{"m=262145,t=2,p=2", "m=64,t=17,p=2", "m=640,t=2,p=17", "m=15,t=2,p=2",
		"m=64,t=0,p=2", "m=64,t=2,p=0",
		"t=2,m=64,p=2", "m=64,t=2,p=2x", "m=+64,t=2,p=2", "m=99999999999,t=2,p=2", "m=64,t=-2,p=2"} {
		argon("v=19$"+p+"$c2FsdHNhbHQ$c3dvcmRmaXNoc3dvcmRmaXNo", "m from 8*p to 262144")
	}
	for _, s := range []string{
		"c2FsdA$c3dvcmRmaXNoc3dvcmRmaXNo", "c2FsdHNhbHQ$c3dvcmQ", "c2FsdHNhbHQ=$c3dvcmRmaXNoc3dvcmRmaXNo",
		"$c3dvcmRmaXNoc3dvcmRmaXNo",
	} {
		argon("v=19$m=64,t=2,p=2$"+s, "in unpadded base64")
	}
	for _, text := range []string{"", "# nobody\n", "\n\n"} {
		if _, err := parseUsers([]byte(text), "Weir", nil, newPasswordHashLimiter(nil)); err == nil ||
			err.Error() != "no users; add one with weir passwd" {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// The configured realm may contain spaces and colons.
func TestUsersRealm(t *testing.T) {
	for _, realm := range []string{"", "A B", "a:b", "$2y$"} {
		l, err := parseUsers([]byte("ann:"+realm+":"+md5Hex("ann:"+realm+":x")+" max=1"), realm, nil, newPasswordHashLimiter(nil))
		if err != nil || l.byName["ann"].ha1 == "" || l.byName["ann"].grant.Max != 1 {
			t.Errorf("%q: %v", realm, err)
		}
	}
}

// There is one decoy hash per user, sorted by cost.
func TestDecoyHashOrder(t *testing.T) {
	f := func(want string, lines ...string) {
		t.Helper()
		var kinds []string
		for _, h := range newTestUsers(t, lines...).file.Get().decoys {
			kinds = append(kinds, strings.TrimPrefix(fmt.Sprintf("%T", h.(timingDecoyHash).passwordHash), "*"))
		}
		if got := strings.Join(kinds, " "); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	digest, bcrypt := htdigestLine("dee", "x"), bcryptLine(t, "bea", "x")
	f("credentials.htdigestHash", digest)
	f("credentials.htdigestHash credentials.bcryptHash", bcrypt, digest)
	f("credentials.htdigestHash credentials.argonHash credentials.bcryptHash", bcrypt, argonLine("ada", "x"), digest)
	f("credentials.htdigestHash credentials.bcryptHash credentials.argonHash",
		"big:$argon2id$v=19$m=65536,t=3,p=4$c2FsdHNhbHQ$c3dvcmRmaXNoc3dvcmRmaXNo", digest, bcrypt)
}

func FuzzUsersFile(f *testing.F) {
	f.Add("ann:Weir:0123456789abcdef0123456789abcdef class=gold max=2 path=/live\n")
	f.Add("# x\n\nbob:$2y$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW\tpath=/a%20b")
	f.Add(argonLine("ada", "x") + "\r\n")
	f.Add("ann:Lake:0123456789abcdef0123456789abcdef")
	queue := newPasswordHashLimiter(nil)
	f.Fuzz(func(t *testing.T, text string) {
		l, err := parseUsers([]byte(text), "Weir", nil, queue)
		if err != nil {
			return
		}
		for name, u := range l.byName {
			if name == "" || name != u.grant.Subject || u.hash == nil || u.ha1 != "" && len(u.ha1) != 32 ||
				u.grant.Max < 0 {
				t.Errorf("%q: %q is %+v", text, name, u)
			}
			paths, _ := u.grant.scope.(PathPrefixes)
			for _, p := range paths {
				if !strings.HasPrefix(p, "/") || strings.Contains(p, "..") && strings.Contains("/"+p+"/", "/../") {
					t.Errorf("%q: path %q", text, p)
				}
			}
			u.hash.cost()
		}
	})
}
