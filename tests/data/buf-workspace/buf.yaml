version: v2
modules:
  - path: proto/common
  - path: proto/shop
    excludes:
      - proto/shop/drafts
  - path: proto/jobs
  - path: third_party
