etcd:
  hosts:
    etcd1:
      etcd_extra: {ETCD_NAME: x, ETCD_INITIAL_CLUSTER: y, PATH: z, ETCD_A: [1], ETCD_B: "a\nETCD_C=1"}
    etcd2: {etcd_extra: 5}
