version: v2
lint:
  # COMMENT_FIELD does not accept a comment at the end of the line, so a test checks the fields instead.
  use: [STANDARD, COMMENT_SERVICE, COMMENT_RPC, COMMENT_MESSAGE, COMMENT_ENUM]
  # Released names cannot change.
  except:
    - ENUM_VALUE_PREFIX
    - ENUM_ZERO_VALUE_SUFFIX
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
    - SERVICE_SUFFIX
  ignore_only:
    COMMENTS: [balsa/v1/raft.proto]
    DIRECTORY_SAME_PACKAGE: [etcd]
    FIELD_LOWER_SNAKE_CASE: [etcd]
    PACKAGE_DIRECTORY_MATCH: [etcd]
    PACKAGE_VERSION_SUFFIX: [etcd]
breaking:
  use: [PACKAGE]
