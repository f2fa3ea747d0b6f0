// Decodes manifests strictly into the types of Kubernetes, and prints them as a JSON array. An unknown field, a repeated field and a value
// of another type are errors.
//
// Usage: go run . FILE
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"

	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	strict "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

func main() {
	if err := run(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	objects := []any{}
	for _, document := range regexp.MustCompile(`(?m)^---$`).Split(string(text), -1) {
		data, err := yaml.YAMLToJSONStrict([]byte(document))
		if err != nil {
			return err
		}
		if string(data) == "null" {
			continue
		}
		object, err := decode(data)
		if err != nil {
			return fmt.Errorf("%w in\n%s", err, document)
		}
		objects = append(objects, object)
	}
	return json.NewEncoder(os.Stdout).Encode(objects)
}

func decode(data []byte) (any, error) {
	var kind meta.TypeMeta
	if err := json.Unmarshal(data, &kind); err != nil {
		return nil, err
	}
	object, known := map[string]any{
		"v1 Service":                    &core.Service{},
		"v1 PersistentVolumeClaim":      &core.PersistentVolumeClaim{},
		"apps/v1 Deployment":            &apps.Deployment{},
		"apps/v1 StatefulSet":           &apps.StatefulSet{},
		"batch/v1 CronJob":              &batch.CronJob{},
		"batch/v1 Job":                  &batch.Job{},
		"policy/v1 PodDisruptionBudget": &policy.PodDisruptionBudget{},
	}[kind.APIVersion+" "+kind.Kind]
	if !known {
		return nil, fmt.Errorf("unknown kind %s %s", kind.APIVersion, kind.Kind)
	}
	violations, err := strict.UnmarshalStrict(data, object)
	return object, errors.Join(append(violations, err)...)
}
