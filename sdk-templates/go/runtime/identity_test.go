package qwerq

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestAClientIsCalledLikeItsServiceElseLikeItsPackage(t *testing.T) {
	for path, want := range map[string]string{
		"example.com/shop/cmd/billing": "billing", "example.com/shop/v2": "shop", "example.com/v8engine": "v8engine", "shop": "shop",
		"command-line-arguments": "", "": "",
	} {
		if got := packageName(path); got != want {
			t.Errorf("%q: %q instead of %q", path, got, want)
		}
	}
	t.Setenv("OTEL_SERVICE_NAME", "billing")
	if s := newSettings("", nil); s.name != "billing" {
		t.Error(s.name)
	}
	if s := newSettings("", []DialOption{WithName("shop"), WithVersion("7")}); s.name != "shop" || s.version != "7" {
		t.Error(s.name, s.version)
	}
	t.Setenv("OTEL_SERVICE_NAME", strings.Repeat("ü", 5000))
	if s := newSettings("", nil); s.name != strings.Repeat("ü", nameBytesMax/2) {
		t.Error("HELLO has room for a short name only")
	}
	t.Setenv("OTEL_SERVICE_NAME", "")
	if s := newSettings("", nil); s.name == "" {
		t.Error("a client has a name")
	}
}

func TestAProgramWithoutAChosenNameReportsItsModuleAsTheApplication(t *testing.T) {
	for module, want := range map[string]string{
		"example.com/checkout": "checkout", "example.com/checkout/v2": "checkout", "example.com/worker": "", "": "",
	} {
		if got := applicationName(module, "worker"); got != want {
			t.Errorf("%q: %q instead of %q", module, got, want)
		}
	}
	if s := newSettings("", []DialOption{WithName("shop")}); s.application != "" {
		t.Error(s.application)
	}
	t.Setenv("OTEL_SERVICE_NAME", "billing")
	if s := newSettings("", nil); s.application != "" {
		t.Error(s.application)
	}
}

func TestNoSecretIsPrinted(t *testing.T) {
	client := &Client{settings: newSettings("a:1", []DialOption{WithToken("s3cret")})}
	printed := fmt.Sprintf("%v %+v %#v", client, client, client)
	for _, address := range []string{"qwerqs://me:s3cret@localhost:1", "me:s3cret,x@localhost:1", "localhost:1?token=s3cret"} {
		_, err := Dial(context.Background(), address)
		if !errors.Is(err, ErrConnect) || !strings.Contains(err.Error(), "no user, password") {
			t.Error(err)
		}
		printed += fmt.Sprintf("%v %#v", err, err)
	}
	if strings.Contains(printed, "s3cret") {
		t.Error(printed)
	}
}
