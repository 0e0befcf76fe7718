// Prints backup/kubernetes/schemas.json, which maps the protobuf field numbers of the built-in Kubernetes kinds to
// their JSON names. backup/kubernetes/protobuf_objects.py describes the format. Run it with `make kubernetes-schemas`.
package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"runtime/debug"
	"slices"
	"strings"

	"k8s.io/client-go/kubernetes/scheme"
)

// These types have a JSON form that differs from their protobuf fields. The decoder handles each type by name.
var special = []string{"Time", "MicroTime", "Duration", "Quantity", "IntOrString", "RawExtension", "FieldsV1"}

var messages = map[string]map[string][]any{}

func typeName(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Pointer:
		return typeName(t.Elem())
	case reflect.String, reflect.Bool:
		return t.Kind().String()
	case reflect.Int32, reflect.Int64:
		return "int"
	case reflect.Map:
		return "{}" + typeName(t.Elem())
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return "bytes"
		}
		if _, isMessage := t.MethodByName("Marshal"); isMessage {
			return "StringList"
		}
		return "[]" + typeName(t.Elem())
	case reflect.Struct:
		if slices.Contains(special, t.Name()) && strings.Contains(t.PkgPath(), "apimachinery") {
			return t.Name()
		}
		return addMessage(t)
	}
	panic("the decoder does not support the type " + t.String())
}

func addMessage(t reflect.Type) string {
	path := strings.Split(t.PkgPath(), "/")
	name := strings.Join(path[len(path)-2:], "/") + "." + t.Name()
	if messages[name] != nil {
		return name
	}
	messages[name] = map[string][]any{}
	for field := range t.Fields() {
		protobuf := strings.Split(field.Tag.Get("protobuf"), ",")
		if len(protobuf) < 2 {
			continue
		}
		jsonName, options, _ := strings.Cut(field.Tag.Get("json"), ",")
		if jsonName == "" && !field.Anonymous {
			jsonName = field.Name
		}
		kind := field.Type.Kind()
		omitsZero := strings.Contains(options, "omitempty") && kind != reflect.Pointer && kind != reflect.Struct
		omitsZero = omitsZero || strings.Contains(options, "omitzero") && kind != reflect.Pointer
		messages[name][protobuf[1]] = []any{jsonName, typeName(field.Type), omitsZero}
	}
	return name
}

// Prints one entry per line, so that an update has a readable diff.
func printTable[V any](name string, table map[string]V, end string) {
	lines := []string{}
	for _, key := range slices.Sorted(maps.Keys(table)) {
		value, _ := json.Marshal(table[key])
		lines = append(lines, fmt.Sprintf("%q:%s", key, value))
	}
	fmt.Printf("%q:{\n%s\n}%s\n", name, strings.Join(lines, ",\n"), end)
}

func main() {
	kinds := map[string]string{}
	for kind, t := range scheme.Scheme.AllKnownTypes() {
		if field, ok := t.FieldByName("ObjectMeta"); ok && field.Anonymous {
			kinds[kind.GroupVersion().String()+" "+kind.Kind] = addMessage(t)
		}
	}
	build, _ := debug.ReadBuildInfo()
	api := build.Deps[slices.IndexFunc(build.Deps, func(m *debug.Module) bool { return m.Path == "k8s.io/api" })]
	fmt.Printf("{\n\"source\":\"%s %s, by The Kubernetes Authors, Apache-2.0\",\n", api.Path, api.Version)
	printTable("kinds", kinds, ",")
	printTable("messages", messages, "\n}")
}
