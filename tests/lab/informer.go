// Prints what a Kubernetes controller believes: the ConfigMaps in the cache of a client-go informer, each time they change. Ends when its
// standard input is closed.
//
//	informer KUBECONFIG
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"sort"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
)

func main() {
	config, err := clientcmd.BuildConfigFromFlags("", os.Args[1])
	if err != nil {
		panic(err)
	}
	client := kubernetes.NewForConfigOrDie(config).CoreV1().RESTClient()
	source := cache.NewListWatchFromClient(client, "configmaps", "default", fields.Everything())
	informer := cache.NewSharedInformer(source, &corev1.ConfigMap{}, 0)
	go informer.RunWithContext(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	for last := "-"; ; time.Sleep(200 * time.Millisecond) {
		var held []string
		for _, item := range informer.GetStore().List() {
			configMap := item.(*corev1.ConfigMap)
			held = append(held, configMap.Name+"="+configMap.Data["value"])
		}
		sort.Strings(held)
		if now := strings.Join(held, " "); now != last {
			last = now
			fmt.Println(now)
		}
	}
}
