global:
  scrape_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: weir
    authorization:
      credentials_file: admin-token # WEIR_ADMIN_TOKEN of the edges
    static_configs:
      - targets: ["edge1:9090", "edge2:9090"]
